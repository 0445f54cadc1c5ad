"""Kafka's own client signs in with tokens of a real issuer, which it reads from a file."""

from __future__ import annotations

import pathlib
import threading
from collections.abc import Callable

import pytest

from quorate_broker.cli import main as quorate
from quorate_testbed import binaries
from quorate_testkit.broker import issuer
from quorate_testkit.broker.issuer import Issuer
from quorate_testkit.broker.processes import Cluster

pytestmark = pytest.mark.process

OAUTH = "org.apache.kafka.common.security.oauthbearer"
LASTS_S = 6
"""The producer runs more than twice as long."""


def write_settings(folder: pathlib.Path, token: pathlib.Path) -> pathlib.Path:
    """A properties file as `docs/guides/tokens.md` shows it. Kafka's defaults for the refresh of a
    token are for those that last for minutes."""
    file = folder / "client.properties"
    file.write_text(
        "security.protocol=SASL_PLAINTEXT\n"
        "sasl.mechanism=OAUTHBEARER\n"
        f"sasl.jaas.config={OAUTH}.OAuthBearerLoginModule required;\n"
        f"sasl.login.callback.handler.class={OAUTH}.OAuthBearerLoginCallbackHandler\n"
        f"sasl.oauthbearer.token.endpoint.url={token.as_uri()}\n"
        "sasl.login.refresh.min.period.seconds=0\n"
        "sasl.login.refresh.buffer.seconds=0\n"
    )
    return file


def renew(tokens: Issuer, file: pathlib.Path, stop: threading.Event) -> None:
    """As the agent of an identity provider does it."""
    while not stop.wait(1):
        fresh = file.with_suffix(".new")
        fresh.write_text(tokens.token(lasts_s=LASTS_S))
        fresh.rename(file)


def test_a_java_producer_outlasts_its_tokens_and_a_wrong_one_is_refused(
    java: Callable[..., str], tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "token"
    options = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={file.as_uri()}"
    monkeypatch.setenv("JDK_JAVA_OPTIONS", options)
    properties = write_settings(tmp_path, file)
    with issuer.running(binaries.program("vault"), tmp_path) as tokens:
        cluster = Cluster(tmp_path, 1, settings=tokens.settings)
        bootstrap = cluster.add_listener(
            "SASL", protocol="SASL_PLAINTEXT", sasl_enabled_mechanisms="OAUTHBEARER"
        )
        stop = threading.Event()
        file.write_text(tokens.token(lasts_s=LASTS_S))
        renewing = threading.Thread(target=renew, args=(tokens, file, stop))
        try:
            cluster.start()
            cluster.wait_ready()
            renewing.start()
            written = java(
                "org.apache.kafka.tools.ProducerPerformance",
                *("--topic", "java", "--num-records", "50", "--record-size", "100"),
                *("--throughput", "4", "--command-config", str(properties)),
                *("--bootstrap-server", bootstrap),
            )
            assert "50 records sent" in written  # only what was acknowledged counts
            stop.set()
            renewing.join()
            file.write_text(tokens.token())
            access = [f"--brokers={bootstrap}", f"--token-file={file}"]
            access.append(f"--admin=127.0.0.1:{cluster.nodes[1].admin_port}")
            commands = (["status", *access], ["consume", "java", "--count=50", *access])
            assert [quorate.run(words) for words in commands] == [0, 0]
            file.write_text(tokens.token(audience="billing"))
            assert [quorate.run(words) for words in commands] == [1, 1]
            tool = ("org.apache.kafka.tools.ClusterTool", "cluster-id")
            with pytest.raises(AssertionError, match="Authentication failed"):
                java(*tool, "--bootstrap-server", bootstrap, "--command-config", str(properties))
        finally:
            stop.set()
            cluster.stop()
