"""Runs the tool that the first argument names. Only that tool's module is imported."""

from __future__ import annotations

import argparse
import importlib
import sys
from collections.abc import Sequence

from quorate_broker.cli import output
from quorate_broker.cli.printing import printing

FUNCTIONS = {
    "kafka-topics": "quorate_broker.cli.kafka_image.tools.topics:run",
    "kafka-broker-api-versions": "quorate_broker.cli.kafka_image.tools.checks:list_api_versions",
    "kafka-cluster": "quorate_broker.cli.kafka_image.tools.checks:show_cluster_id",
    "kafka-metadata-quorum": "quorate_broker.cli.kafka_image.tools.checks:describe_quorum",
    "cub": "quorate_broker.cli.kafka_image.tools.checks:wait_for_brokers",
    "ub": "quorate_broker.cli.kafka_image.tools.checks:wait_for_brokers",
    "kafka-storage": "quorate_broker.cli.kafka_image.tools.storage:run",
    "nc": "quorate_broker.cli.kafka_image.tools.netcat:run",
}


def run(name: str, words: Sequence[str]) -> int:
    """Return the exit code. Raises SystemExit for --help and usage errors."""
    module, _, function = FUNCTIONS[name].partition(":")
    parser = argparse.ArgumentParser(name, description=f"Quorate's substitute for {name}.")
    try:
        for line in getattr(importlib.import_module(module), function)(parser, words):
            print(line)
    except output.CommandError as error:
        output.note(f"{name}: {error}")
        return 1
    return 0


if __name__ == "__main__":
    with printing(sys.argv[1]):
        sys.exit(run(sys.argv[1], sys.argv[2:]))
