"""`dev --container` and the image's health check, without a container engine."""

from __future__ import annotations

import signal
from typing import Any

import httpx
import pytest
from confluent_kafka.admin import AdminClient

from quorate_broker.cli import ready
from quorate_broker.cli.dev import free_ports

pytestmark = pytest.mark.process


def advertised_by(port: int) -> list[tuple[str, int]]:
    client = AdminClient({"bootstrap.servers": f"127.0.0.1:{port}"})
    return [(one.host, one.port) for one in client.list_topics(timeout=60).brokers.values()]


def test_nothing_in_the_container_depends_on_the_mapped_port(start: Any) -> None:
    with free_ports.reserved_range(2) as internal:
        mapped = internal + 1  # nothing listens on this port
        options = f"--host=127.0.0.1 --advertise=localhost:{mapped} --internal-port={internal}"
        dev = start(*options.split(), "--container", "--flanking=1", nodes=1)
        assert dev.wait_ready().startswith(f"ready bootstrap=localhost:{mapped} ")
        assert advertised_by(internal) == [("127.0.0.1", internal)]
        admin = f"http://127.0.0.1:{dev.admin_port}"
        with httpx.Client(trust_env=False, timeout=60) as client:
            topic = {"name": "orders", "partitions": 1, "replication_factor": 1}
            client.post(f"{admin}/v1/topics", json={"create": [topic]}).raise_for_status()
            for port in (dev.proxy_port, dev.proxy_port + 1):
                url = f"http://127.0.0.1:{port}/topics/orders/records"
                assert client.post(url, json={}).json() == {"stored": 1}
        ready.main(str(dev.admin_port))
        dev.stop(signal.SIGTERM)
        with pytest.raises(SystemExit, match="is not ready"):
            ready.main(str(dev.admin_port))
