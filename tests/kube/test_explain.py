"""`kubectl quorate` on a real cluster, as the guide has it, and when things are amiss."""

from pathlib import Path

import pytest

from quorate_testbed import pages, product
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster
from quorate_testbed.terminal import Shell

GONE_S = 120


def run(three: BrokerCluster, command: str, where: Path) -> str:
    """A command of the guides, for the cluster of this test."""
    return Shell(three.kubectl, where, where).run(command.replace("quickstart", three.name))


@pytest.mark.full
def test_the_commands_of_the_troubleshooting_guide_work_as_they_stand(
    three: BrokerCluster, tmp_path: Path
) -> None:
    """`test_retired.py` runs the other commands, which need a damaged log."""
    lines = [line for line in pages.commands("troubleshoot") if line.startswith("kubectl ")]
    said = {line: run(three, line, tmp_path) for line in lines}
    assert f"{three.name} is healthy." in said["kubectl quorate explain quickstart"]
    assert "No operator" not in said["kubectl quorate status quickstart"]
    assert (tmp_path / f"{three.name}-bundle.tar.gz").exists()


def test_a_broker_that_does_not_run_is_explained_while_the_others_serve(
    three: BrokerCluster, tmp_path: Path
) -> None:
    leader = three.status()["leader"]["nodeId"]
    down = leader % 3 + 1
    with three.kill(down, hold=True):

        def explained() -> str:
            """Kubernetes reports that the pod is not ready before it reports why."""
            said = run(three, "kubectl quorate explain quickstart", tmp_path)
            assert f"waiting (BrokerDown): {three.pod_of(down)}" in said, said
            (line,) = [one for one in said.splitlines() if "waiting (BrokerDown)" in one]
            assert "container broker, image " in line or "kubectl describe pod" in line, line
            return said

        eventually(explained, deadline_s=60, what="its reason")
        assert product.condition(three.status(), "Ready")["status"] == "True"


def test_the_leadership_goes_to_a_broker_that_has_just_been_killed(
    three: BrokerCluster, tmp_path: Path
) -> None:
    target = three.status()["leader"]["nodeId"] % 3 + 1
    three.kill(target)
    said = run(three, f"kubectl quorate transfer-leader quickstart --to {target}", tmp_path)
    assert f"{three.name}: broker {target} is the leader" in said
    assert three.health(target)["controller_id"] == target


@pytest.mark.full
def test_explain_reports_a_missing_operator(
    three: BrokerCluster, operator: product.Operator, tmp_path: Path
) -> None:
    operator.scale(0)

    def missed() -> bool:
        return "No operator has run since" in run(
            three, "kubectl quorate explain quickstart", tmp_path
        )

    assert eventually(missed, deadline_s=GONE_S, every_s=5, what="the sentence")
