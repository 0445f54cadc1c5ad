"""Runs the tool that the first argument names. Only that tool's module is imported."""

from __future__ import annotations

import importlib
import re
import signal
import sys
from collections.abc import Sequence

from quorate_broker.cli import output, usage_errors
from quorate_broker.cli.printing import printing
from quorate_broker.cli.version import Version

FUNCTIONS = {
    "kafka-topics": "quorate_broker.cli.kafka_image.tools.topics:run",
    "kafka-broker-api-versions": "quorate_broker.cli.kafka_image.tools.checks:list_api_versions",
    "kafka-cluster": "quorate_broker.cli.kafka_image.tools.checks:show_cluster_id",
    "kafka-metadata-quorum": "quorate_broker.cli.kafka_image.tools.checks:describe_quorum",
    "cub": "quorate_broker.cli.kafka_image.tools.checks:wait_for_brokers",
    "ub": "quorate_broker.cli.kafka_image.tools.checks:wait_for_brokers",
    "kafka-storage": "quorate_broker.cli.kafka_image.tools.storage:run",
    "kafka-console-producer": "quorate_broker.cli.kafka_image.tools.console_producer:run",
    "kafka-console-consumer": "quorate_broker.cli.kafka_image.tools.console_consumer:run",
    "kafka-consumer-groups": "quorate_broker.cli.kafka_image.tools.groups:run",
    "kafka-get-offsets": "quorate_broker.cli.kafka_image.tools.groups:get_offsets",
    "kafka-configs": "quorate_broker.cli.kafka_image.tools.configs:run",
    "kafka-acls": "quorate_broker.cli.kafka_image.tools.acls:run",
    "zookeeper-server-start": "quorate_broker.cli.kafka_image.tools.zookeeper:run",
    "nc": "quorate_broker.cli.kafka_image.tools.network:connect",
    "netstat": "quorate_broker.cli.kafka_image.tools.network:list_sockets",
}


def run(name: str, words: Sequence[str]) -> int:
    """Return the exit code. Raises SystemExit for --help and usage errors."""
    module, _, function = FUNCTIONS[name].partition(":")
    parser = usage_errors.Parser(name, description=f"Quorate's substitute for {name}.")
    if name.startswith("kafka-"):  # Kafka's tools also accept a long option with one hyphen
        words = [re.sub(r"^(?=-[a-z][a-z.-]{3,}(=|$))", "-", one) for one in words]
        parser.add_argument("--version", action=Version, nargs=0)
    try:
        for line in getattr(importlib.import_module(module), function)(parser, words):
            print(line, flush=True)
    except output.CommandError as error:
        output.note(f"{name}: {error}")
        return 1
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # a first process would ignore it
    with printing(sys.argv[1]):
        sys.exit(run(sys.argv[1], sys.argv[2:]))
