"""Java's own tools with users: `kafka-configs` manages them, and signs in as one of them."""

from __future__ import annotations

import pathlib
from collections.abc import Callable

import pytest

from quorate_testkit.broker.processes import Cluster

pytestmark = pytest.mark.process

CONFIGS = "org.apache.kafka.tools.ConfigCommand"
TOPICS = "org.apache.kafka.tools.TopicCommand"
LOGIN = "org.apache.kafka.common.security.scram.ScramLoginModule"


def properties(folder: pathlib.Path, mechanism: str, user: str, password: str) -> str:
    """A file for `--command-config`."""
    file = folder / f"{user}-{password}-{mechanism}.properties"
    module = LOGIN.replace("scram.Scram", "plain.Plain") if mechanism == "PLAIN" else LOGIN
    file.write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n"
        f'sasl.jaas.config={module} required username="{user}" password="{password}";\n'
    )
    return str(file)


def test_kafka_configs_manages_users_who_can_then_sign_in(
    tmp_path: pathlib.Path, java: Callable[..., str]
) -> None:
    cluster = Cluster(tmp_path, 1)
    secured = cluster.add_listener(
        "SASL", protocol="SASL_PLAINTEXT", sasl_enabled_mechanisms="SCRAM-SHA-512,PLAIN"
    )
    users = ("--entity-type", "users")
    user = (*users, "--entity-name", "a")
    try:
        cluster.start()
        cluster.wait_ready()
        at = ("--bootstrap-server", cluster.bootstrap)
        secret = "SCRAM-SHA-512=[iterations=8192,password=hunter2]"
        changed = java(CONFIGS, *at, "--alter", "--add-config", secret, *user)
        assert "Completed updating config for user a" in changed
        assert "SCRAM-SHA-512=iterations=8192" in java(CONFIGS, *at, "--describe", *users)

        by_scram = ("--bootstrap-server", secured, "--command-config")
        right = properties(tmp_path, "SCRAM-SHA-512", "a", "hunter2")
        java(TOPICS, *by_scram, right, "--create", "--topic", "made-by-a")
        plain = properties(tmp_path, "PLAIN", "a", "hunter2")
        assert "made-by-a" in java(TOPICS, *by_scram, plain, "--list")
        wrong = properties(tmp_path, "SCRAM-SHA-512", "a", "hunter3")
        with pytest.raises(AssertionError, match="Authentication failed during authentication"):
            java(TOPICS, *by_scram, wrong, "--list")

        gone = ("--alter", "--delete-config", "SCRAM-SHA-512")
        java(CONFIGS, *at, *gone, *user)
        with pytest.raises(AssertionError, match="Authentication failed during authentication"):
            java(TOPICS, *by_scram, right, "--list")
    finally:
        cluster.stop()
