"""The guide's commands save the records of a damaged log, without a shell in the broker's pod."""

import json
from pathlib import Path

import pytest

from quorate_testbed import kube, pages, product
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster
from quorate_testbed.terminal import Shell

SET_ASIDE_S = 120
INTACT = [f"intact-{number}" for number in range(9)]
CUT_THE_LAST_BATCH = (
    "log=$(grep -rl torn-record /var/lib/quorate/groups) && "
    'truncate -s "$(grep -abo torn-record "$log" | cut -d: -f1)" "$log"'
)


def damage_a_replica(cluster: BrokerCluster, shell: Shell) -> str:
    """Cuts the log of orders/3 on broker 2, and returns its name in retired/."""
    quorate = f"quorate --cluster {cluster.name}"
    shell.run(f"{quorate} topics create orders --partitions 4")
    for values in (" ".join(INTACT), "torn-record"):
        shell.run(f"printf '%s\\n' {values} | {quorate} produce orders --partition 3")

    def cut() -> bool:
        shell.run(f"kubectl exec {cluster.pod_of(2)} -c broker -- sh -c '{CUT_THE_LAST_BATCH}'")
        return True

    def list_items() -> list[product.Json]:
        return json.loads(shell.run(f"kubectl quorate retired {cluster.name} list -o json"))

    eventually(cut, deadline_s=SET_ASIDE_S, what="broker 2 has the last batch")
    (item,) = eventually(list_items, deadline_s=SET_ASIDE_S, what="the log is set aside")
    return item["name"]


@pytest.mark.full
def test_the_records_of_a_damaged_log_are_saved_and_its_files_deleted(
    kubectl: kube.Kubectl, api: product.Api, tmp_path: Path
) -> None:
    cluster = BrokerCluster(kubectl, api, "torn")
    cluster.apply(storage={"size": "64Mi"})
    cluster.settle()
    shell = Shell(kubectl, tmp_path, tmp_path)
    name = damage_a_replica(cluster, shell)
    cluster.settle()
    in_a_pod = shell.run(f"kubectl quorate retired torn read 2 {name} --only orders/3")
    listing, *saving, deletion = (
        command.replace("quorate", "quorate --cluster torn", 1).replace("NAME", name)
        for command in pages.commands("troubleshoot")
        if command.startswith("quorate ")
    )
    assert name in shell.run(listing)
    for command in saving:
        shell.run(command)
    shell.run(f"{deletion} --yes")
    assert (tmp_path / "saved.jsonl").read_text() == in_a_pod
    consume = "quorate --cluster torn consume --until-end"
    assert shell.run(f"{consume} rescued").split() == INTACT
    assert shell.run(f"{consume} orders").split() == [*INTACT, "torn-record"]
    assert shell.run("kubectl quorate retired torn") == "No broker has set files aside.\n"
