"""Fixtures of the tests that need a real Kubernetes with the operator in it.

    cluster      a cluster of three nodes (session), never that of a demo (`borrowing`)
    namespace    a namespace of its own for each test, under the restricted pod security standard
    kubectl      kubectl in that namespace, with JSON in and out (`quorate_testbed.kube.Kubectl`)
    client_pod   a pod with Kafka clients in that namespace (`quorate_testbed.kube.ClientPod`)
    eventually   wait for something with a deadline (`quorate_testbed.polling.eventually`)
    api          what the API server says, read without a process per question
    three        three brokers that serve, with a client pod (`product.BrokerCluster`):
                 the same ones for all tests, put right again before each
    operator     what the operator counts; it can be sent away (`quorate_testbed.product.Operator`)
    operator_chaos  runs the test twice: as it is, and (full) with the operator killed at random
    figure       keep a number that was measured, for the report of `make test-full`

A test with the fixture `operator` or the marker `alone` runs while no other test uses the cluster.
When a test fails, what a person would look at next is added to its report.
"""

import pathlib
import subprocess
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import Any

import pytest

from quorate_testbed import borrowing, extra_images, install, kube, polling, product
from quorate_testbed import cluster as clusters
from quorate_testbed import operator_chaos as chaos
from quorate_testbed.shell import CommandError
from quorate_testbed.suite import shared_cluster
from quorate_testkit.broker import repository

HERE = Path(__file__).parent
SEED = 5
EXPLAINED = (
    ("get", "brokerclusters,brokermirrors", "-o", "yaml"),
    ("get", "statefulsets,pods,services,pvc", "-o", "wide"),
    ("get", "events", "--sort-by=.lastTimestamp"),
    ("logs", "-l", "quorate.dev/cluster", "--tail=60", "--prefix", "--ignore-errors"),
    ("logs", "-n", install.NAMESPACE, "deploy/quorate-operator", "--tail=60"),
)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if HERE in item.path.parents:
            item.add_marker(pytest.mark.kube)


def runs_alone(item: pytest.Item) -> bool:
    uses_operator = "operator" in getattr(item, "fixturenames", ())
    return HERE in item.path.parents and (uses_operator or any(item.iter_markers("alone")))


def uses_fixture_of_module(item: pytest.Item) -> bool:
    return any(found[-1].scope == "module" for found in item._fixtureinfo.name2fixturedefs.values())


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Tests that run alone come last: by then the other shard has usually ended. If such a test
    uses a fixture with module scope, its whole file comes last. In both groups, the tests that need
    the three shared brokers follow the others, since idle brokers use CPU time too."""
    alone = set(filter(runs_alone, session.items))
    files = {item.path for item in alone if uses_fixture_of_module(item)}
    session.items.sort(
        key=lambda item: (item in alone or item.path in files, "shared_three" in item.fixturenames)
    )


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """The time limit of a test begins with its turn."""
    with shared_cluster.turn(is_alone=runs_alone(item)):
        return (yield)


@pytest.fixture(scope="session")
def cluster(pytestconfig: pytest.Config) -> Iterator[clusters.Cluster]:
    borrowing.follow_options(pytestconfig)
    with shared_cluster.with_operator() as found:
        yield found


@pytest.fixture
def namespace(cluster: clusters.Cluster, request: pytest.FixtureRequest) -> Iterator[str]:
    with kube.namespace(cluster, request.node.name) as name:
        yield name


@pytest.fixture
def kubectl(cluster: clusters.Cluster, namespace: str) -> kube.Kubectl:
    return kube.Kubectl(cluster, namespace)


@pytest.fixture
def client_pod(kubectl: kube.Kubectl) -> kube.ClientPod:
    pod = kube.ClientPod(kubectl)
    pod.start()
    return pod


@pytest.fixture(scope="session")
def api(cluster: clusters.Cluster) -> Iterator[product.Api]:
    with product.api(cluster) as opened:
        yield opened


@pytest.fixture(scope="session")
def shared_three(cluster: clusters.Cluster, api: product.Api) -> Iterator[product.BrokerCluster]:
    with kube.namespace(cluster, "three-brokers") as name:
        made = product.BrokerCluster(kube.Kubectl(cluster, name), api, "three")
        made.apply()
        made.client.start(cluster.nodes()[0])
        made.settle()
        yield made


@pytest.fixture
def three(shared_three: product.BrokerCluster) -> product.BrokerCluster:
    shared_three.recover()
    return shared_three


@pytest.fixture
def operator(cluster: clusters.Cluster, api: product.Api) -> Iterator[product.Operator]:
    """The operator, which runs again afterwards whatever a test does with it."""
    found = product.Operator(kube.Kubectl(cluster, install.NAMESPACE), api)
    try:
        yield found
    finally:
        found.scale(1)


@pytest.fixture(params=["calm", pytest.param("operator-killed", marks=pytest.mark.full)])
def operator_chaos(
    request: pytest.FixtureRequest, three: product.BrokerCluster, operator: product.Operator
) -> Iterator[None]:
    """What a test does comes out the same when the operator is killed at random meanwhile."""
    if request.param == "calm":
        yield
        return
    if chaos.has_long_back_off(three.kubectl.cluster):  # start with a pod that has never crashed
        operator.scale(0)
        operator.scale(1)
    with chaos.operator_chaos(three.kubectl.cluster, install.NAMESPACE, SEED) as running:
        yield
    assert running.kills > 0, "nobody was killed"


@pytest.fixture
def figure(record_property: Callable[[str, object], None]) -> Callable[[str, float], None]:
    def keep(name: str, value: float) -> None:
        record_property(name, round(value, 2))

    return keep


@pytest.fixture(scope="session")
def eventually() -> Callable[..., Any]:
    return polling.eventually


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    fixtures = getattr(item, "funcargs", {})
    three = fixtures.get("shared_three")
    kubectl = three.kubectl if three is not None else fixtures.get("kubectl")
    if report.failed and kubectl is not None:
        for words in EXPLAINED:
            try:
                said = kubectl(*words, timeout_s=20)
            except (CommandError, subprocess.TimeoutExpired) as error:
                said = str(error)
            report.sections.append((f"kubectl {' '.join(words)}", said))
    return report


@pytest.fixture
def skipped_release(kubectl: kube.Kubectl, tmp_path: pathlib.Path) -> str:
    """The tag of the brokers' image of the last release before the upgrade window."""
    window = repository.PREVIOUS_RELEASE.feature_level
    *_, release = (one for one in repository.RELEASES.values() if one.feature_level < window)
    extra_images.load_release(release.commit, ("broker",), kubectl.cluster, tmp_path / "skipped")
    return release.commit
