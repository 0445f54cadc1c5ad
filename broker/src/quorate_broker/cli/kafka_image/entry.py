"""Decides what a container of the image runs, and finds the files that Kafka would use.

Kafka's images run any program that follows their name, such as `sh -c …`. Read next: `startup`.
"""

from __future__ import annotations

import os
import shutil
import signal
import sys
from collections.abc import Sequence

from quorate_broker.cli import output
from quorate_broker.cli.kafka_image import files
from quorate_broker.cli.kafka_image.translation import properties
from quorate_broker.shared import config

DEFAULT_COMMAND = ["dev", "--container"]
DEV_DATA = "/var/lib/quorate/node-1"
PROPERTY_FILES = (
    *("/etc/kafka/docker/server.properties", "/opt/kafka/config/server.properties"),
    *("/mnt/shared/config/server.properties", "/etc/kafka/kafka.properties"),
)
DATA_FOLDERS = (files.DATA, "/tmp/kraft-combined-logs", "/tmp/kafka-logs")
"""The defaults of `log.dirs` in Kafka's images."""


def choose_command(words: Sequence[str]) -> Sequence[str]:
    """Return the arguments for `quorate-broker`, or become the program that `words` name.

    Raises ConfigError.
    """
    if "/" in words[0] or shutil.which(words[0]):
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, and exec keeps that
        try:
            os.execv("/usr/bin/env", ["env", *words])  # unlike execvp, env runs a file without #!
        except OSError as error:
            sys.exit(f"quorate-broker: cannot run {words[0]}: {error.strerror}")
    if list(words[:2]) != DEFAULT_COMMAND:
        return words
    given = properties.collect({}, os.environ)
    is_default = len(words) == len(DEFAULT_COMMAND)
    if is_default and (given.configures_broker() or find_property_files() or find_volume()):
        if os.path.exists(DEV_DATA):
            problem = (
                f"the container has settings for Kafka, but {DEV_DATA} has the data of `dev`. To "
                "keep using that data, remove the KAFKA_… variables, or run `dev --container "
                "--nodes 1`"
            )
            raise config.ConfigError((problem,))
        return ["run-as-kafka"]
    if asked := given.list_security():
        problem = f"{', '.join(asked)}: `dev` cannot apply this; remove the container's command"
        raise config.ConfigError((problem,))
    if unused := given.list_unused():
        output.note(properties.describe_ignored(map(given.origin, unused)))
    return words


def find_property_files() -> list[str]:
    return [path for path in PROPERTY_FILES if os.path.exists(path)]


def find_volume() -> str:
    """Return the default data folder of Kafka that is on a volume, or ""."""
    if os.path.ismount(os.path.dirname(files.DATA)):
        return files.DATA
    return next(filter(os.path.ismount, DATA_FOLDERS), "")
