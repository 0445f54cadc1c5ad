"""Writes the scripts and folders of Kafka's images. The Dockerfiles run it, without dependencies:

python3 -m quorate_broker.cli.kafka_image.files ROOT
"""

from __future__ import annotations

import sys
from pathlib import Path

RUN = "/etc/kafka/docker/run"
DATA = "/var/lib/kafka/data"
TOOLS = (
    *("kafka-topics", "kafka-broker-api-versions", "kafka-cluster", "kafka-metadata-quorum"),
    "kafka-storage",
)
MISSING_TOOLS = {
    "kafka-acls": "acls",
    "kafka-configs": "topics alter, quorate settings or quorate users",
    "kafka-console-consumer": "consume",
    "kafka-console-producer": "produce",
    "kafka-consumer-groups": "groups",
}
"""The commands of `quorate` that replace Kafka's other tools."""
_START = 'exec /opt/quorate/bin/quorate-broker run-as-kafka "$@"'
_TOOL = 'exec /opt/quorate/bin/python3 -Pm quorate_broker.cli.kafka_image.tools {} "$@"'


def list_scripts() -> dict[str, str]:
    """Return the commands of each script, by its path."""
    programs = {name: _TOOL.format(name) for name in TOOLS} | {
        "kafka-server-start": _START,
        "zookeeper-server-start": "echo 'Quorate needs no ZooKeeper, so none is started.'",
    }
    for name, command in MISSING_TOOLS.items():
        programs[name] = f"echo 'This image has no {name}: use quorate {command}.' >&2; exit 127"
    scripts = {f"/usr/bin/{name}": _TOOL.format(name) for name in ("cub", "ub", "nc")}
    for place in ("/usr/bin/{}", "/usr/bin/{}.sh", "/opt/kafka/bin/{}.sh"):
        scripts |= {place.format(name): text for name, text in programs.items()}
    # Start scripts append their own commands to `configure` and `ensure`.
    for folder in ("/etc/kafka/docker", "/etc/confluent/docker"):
        scripts |= {f"{folder}/{name}": "" for name in ("bash-config", "configure", "ensure")}
        scripts[f"{folder}/launch"] = _START
        scripts[f"{folder}/run"] = f"{folder}/configure && {folder}/ensure && exec {folder}/launch"
    return scripts | {"/__cacert_entrypoint.sh": 'exec "$@"'}


def write(root: Path) -> None:
    for name, text in list_scripts().items():
        path = root / name.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/bash\n{text}\n")  # dash would drop variables with a hyphen
        path.chmod(0o755)
    data = root / DATA.lstrip("/")
    data.mkdir(parents=True)
    data.chmod(0o1777)  # Compose files may name the user of Kafka's images


if __name__ == "__main__":
    write(Path(sys.argv[1]))
