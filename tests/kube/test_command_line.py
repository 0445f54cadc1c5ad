"""`quorate` and `kubectl quorate dashboard` reach a BrokerCluster from outside Kubernetes."""

from pathlib import Path

from quorate_testbed import pages
from quorate_testbed.product import BrokerCluster
from quorate_testbed.terminal import Shell

FETCH = "import sys, urllib.request as web; print(web.urlopen(sys.argv[1], timeout=60).read())"


def test_the_commands_work_through_forwarded_ports_and_in_the_image(
    three: BrokerCluster, tmp_path: Path
) -> None:
    run, quorate = Shell(three.kubectl, tmp_path, tmp_path).run, f"quorate --cluster {three.name}"
    run(f"{quorate} topics create typed --partitions 3")
    try:
        lines = [one for one in pages.commands("command-line") if "--cluster" in one]
        status, topics = (run(one.replace("quickstart", three.name)) for one in lines)
        assert three.pod_of(3) in status
        assert "typed" in topics
        run(f"seq 9 | sed 's/.*/&:&/' | {quorate} produce typed --key-separator :")
        for program in (quorate, f"kubectl exec {three.pod_of(1)} -c broker -- quorate"):
            assert sorted(run(f"{program} consume typed --until-end").split()) == list("123456789")
    finally:
        run(f"{quorate} topics delete typed --yes")
    served = run(
        f"coproc kubectl quorate dashboard {three.name} --no-browser\n"
        'trap "kill $COPROC_PID; wait" EXIT\n'
        'read -r -t 120 address <&"${COPROC[0]}"\n'
        f"python -c '{FETCH}' \"$address\"\n"
        f"python -c '{FETCH}' \"${{address}}api/views/cluster\""
    )
    assert "main.js" in served
    assert served.count('"is_voter":true') == 3
