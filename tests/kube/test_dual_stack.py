"""A Kubernetes with IPv6 beside IPv4: clients that know one of them alone are served by either."""

import functools
from collections.abc import Callable, Iterator

import pytest

from quorate_testbed import cluster as clusters
from quorate_testbed import install, kube, paths
from quorate_testbed.local import provider
from quorate_testbed.polling import eventually
from quorate_testbed.shell import CommandError

RESOURCE = "open"
EXAMPLE = paths.REPOSITORY / "examples" / "securing/0-open.yaml"
BOOTSTRAP = f"{RESOURCE}-bootstrap:9092"
READY = ("wait", f"brokercluster/{RESOURCE}", "--for=condition=Ready", "--timeout=180s")


@pytest.fixture
def kubectl(monkeypatch: pytest.MonkeyPatch) -> Iterator[kube.Kubectl]:
    """Of a cluster of its own: the others have IPv4 alone."""
    monkeypatch.setenv(provider.DUAL_STACK, "1")
    name = f"{clusters.DEFAULT_NAME}-dual"
    clusters.connect(name).delete()
    try:
        target = install.ready(name, wanted=("broker", "operator", "client"))
        yield kube.Kubectl(target, "default")
    finally:
        clusters.connect(name).delete()


def is_reachable(kcat: Callable[..., str]) -> bool:
    """kube-proxy may see the ready brokers later than the operator, and kcat does not retry."""
    try:
        kcat("-L")
    except CommandError:
        return False
    return True


@pytest.mark.full
def test_brokers_are_reached_by_ipv4_alone_and_by_ipv6_alone(kubectl: kube.Kubectl) -> None:
    kubectl.apply_text(EXAMPLE.read_text())
    client = kube.ClientPod(kubectl)
    client.start()
    kubectl(*READY, timeout_s=200)
    for service in ("brokers", "bootstrap", "proxy"):
        found = kubectl.get("service", f"{RESOURCE}-{service}")
        assert found is not None
        assert found["spec"]["ipFamilies"] == ["IPv4", "IPv6"], service
    for family in ("v4", "v6"):
        words = ("kcat", "-X", f"broker.address.family={family}", "-b", BOOTSTRAP, "-t", family)
        kcat = functools.partial(client.run, *words)
        eventually(functools.partial(is_reachable, kcat), deadline_s=30, what="a connection")
        kcat("-P", stdin=f"by {family}\n")
        read = eventually(functools.partial(kcat, "-C", "-e", "-q"), deadline_s=30)
        assert read == f"by {family}\n"
