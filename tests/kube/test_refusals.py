"""What cannot be run is refused by the API server, with a sentence; what can be, is taken."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from quorate_operator.model import crds
from quorate_testbed import cluster as clusters
from quorate_testbed import kube, paths
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster
from quorate_testbed.shell import CommandError

EXAMPLES = paths.REPOSITORY / "examples"
REFUSED = "# refused: "
INVALID = sorted((EXAMPLES / "invalid").glob("*.yaml"))
FIRST, FOLLOWING = (
    [path for path in INVALID if ("\n---\n" in path.read_text()) is follows]
    for follows in (False, True)
)


def sentence(text: str) -> str:
    """What the file says that the API server answers."""
    found = [line.removeprefix(REFUSED) for line in text.splitlines() if line.startswith(REFUSED)]
    assert len(found) == 1, "a file has one sentence"
    return found[0]


@pytest.fixture(scope="module")
def accepted(cluster: clusters.Cluster) -> Iterator[kube.Kubectl]:
    """Where the resources already are that the others refuse to follow. Nothing runs there."""
    with kube.namespace(cluster, "refusals") as name:
        kubectl = kube.Kubectl(cluster, name)
        none = {"hard": {"pods": "0"}}
        quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "no-pods"}}
        kubectl.apply({**quota, "spec": none})
        before = {path.read_text().partition("\n---\n")[0] for path in FOLLOWING}
        names = {yaml.safe_load(text)["metadata"]["name"] for text in before}
        assert len(names) == len(before), "what has one name follows the same resource"
        for text in sorted(before):
            kubectl.apply_text(text)
        yield kubectl


def test_there_are_invalid_examples_of_both_kinds() -> None:
    assert len(FIRST) >= 10
    assert len(FOLLOWING) >= 3


@pytest.mark.parametrize("path", FIRST, ids=lambda path: path.stem)
def test_an_invalid_resource_is_refused_with_its_sentence(
    path: Path, shared_three: BrokerCluster
) -> None:
    text = path.read_text()
    with pytest.raises(CommandError) as refusal:
        shared_three.kubectl("create", "--dry-run=server", "--filename=-", stdin=text)
    assert sentence(text) in str(refusal.value)


@pytest.mark.parametrize("path", FOLLOWING, ids=lambda path: path.stem)
def test_a_change_that_cannot_be_made_is_refused_with_its_sentence(
    path: Path, accepted: kube.Kubectl
) -> None:
    change = path.read_text().partition("\n---\n")[2]
    with pytest.raises(CommandError) as refusal:
        accepted("apply", "--filename=-", stdin=change)
    assert sentence(change) in str(refusal.value)


def test_the_scale_subresource_cannot_take_the_last_broker_either(
    shared_three: BrokerCluster,
) -> None:
    with pytest.raises(CommandError, match="replicas must be between 1 and 99"):
        shared_three.kubectl("scale", "brokercluster", shared_three.name, "--replicas=0")
    assert shared_three.resource()["spec"]["replicas"] == 3


@pytest.mark.parametrize("name", sorted(path.name for path in EXAMPLES.glob("*.yaml")))
def test_an_example_is_taken_and_reads_back_without_a_difference(
    name: str, shared_three: BrokerCluster
) -> None:
    create = ("create", "--dry-run=server", "--filename=-", "--output=json")
    for written in yaml.safe_load_all((EXAMPLES / name).read_text()):
        taken = yaml.safe_load(shared_three.kubectl(*create, stdin=yaml.safe_dump(written)))
        if written["apiVersion"].startswith("quorate.dev/"):
            assert taken["spec"] == written["spec"]


def test_values_of_config_need_no_quotes(accepted: kube.Kubectl) -> None:
    config = {"a.number": 2**63 - 1, "a.ratio": 0.5, "a.switch": False, "a.text": "compact"}
    for name in ("quickstart.yaml", "topics.yaml"):
        written = next(yaml.safe_load_all((EXAMPLES / name).read_text()))
        written["spec"]["config"] = config
        apply = ("apply", "--server-side", "--dry-run=server", "--filename=-", "--output=json")
        taken = json.loads(accepted(*apply, stdin=json.dumps(written)))
        assert taken["spec"]["config"] == config


def test_a_cluster_that_already_has_a_listener_with_two_hyphens_can_be_changed_and_deleted(
    accepted: kube.Kubectl,
) -> None:
    """With a copy of the definition in another API group, which at first lacks the rule."""
    group, kind = "copy.example.com", "copies.copy.example.com"
    definition = crds.CLUSTERS.definition()
    definition["metadata"] = {"name": kind}
    definition["spec"] |= {"group": group, "names": {"kind": "Copy", "plural": "copies"}}
    present = json.dumps(definition)
    assert "contains('--')" in present
    written = yaml.safe_load((EXAMPLES / "invalid/listener-name-with-two-hyphens.yaml").read_text())
    written |= {"apiVersion": f"{group}/v1alpha1", "kind": "Copy"}
    another = json.dumps(written | {"metadata": {"name": "another"}})

    def is_refused() -> bool:
        try:
            accepted("create", "--dry-run=server", "--filename=-", stdin=another)
        except CommandError as error:
            return "two hyphens" in str(error)
        return False

    apply = ("apply", "--server-side", "--filename=-")
    accepted(*apply, stdin=present.replace("contains('--')", "contains('!')"))
    try:
        kube.wait_established(accepted.cluster, kind)
        accepted(*apply, stdin=json.dumps(written))
        accepted(*apply, stdin=present)
        eventually(is_refused, deadline_s=120, what="the rule in force")
        written["spec"]["listeners"][1]["port"] += 1
        accepted(*apply, stdin=json.dumps(written))
        status = ("--subresource=status", "--type=merge", '--patch={"status": {"replicas": 1}}')
        accepted("patch", kind, "refused", *status)
        accepted("delete", kind, "refused")
    finally:
        accepted("delete", "crd", kind, "--wait=false")
