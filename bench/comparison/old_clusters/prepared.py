"""A producer that sends the same prepared batch again and again.

A real client on a shared core needs more CPU time than the broker. This one needs almost none, so
its rate shows the limit of the broker and the disk.
"""

from __future__ import annotations

import os
import socket
import ssl
import time
from typing import Any, BinaryIO

from quorate_broker.core.wire import batch, frames
from quorate_broker.core.wire.apis import ApiKey
from quorate_testkit.broker.clients.kafka_client import produce_request

VERSION = 7
RECORD_OVERHEAD = 12
"""The most bytes that a record needs beside its value."""


class PreparedProducer:
    """Takes the order `produce`, as a `LoadProgram` does, for one partition."""

    def __init__(self) -> None:
        self.pid = os.getpid()

    def run(self, _verb: str, **fields: str | int) -> dict[str, Any]:
        size, in_flight = int(fields["record_bytes"]), int(fields["in_flight"])
        count = (int(fields["batch_bytes"]) - batch.HEADER_SIZE) // (size + RECORD_OVERHEAD)
        records = [batch.Record(None, os.urandom(size)) for _ in range(count)]
        data = batch.build(records, timestamp_ms=time.time_ns() // 1_000_000)
        request = produce_request(str(fields["topic"]), data)
        frame = b"".join(frames.encode_request(request, VERSION, 0, "prepared"))
        requests = -(-int(fields["records"]) // count)
        with _connect(fields) as connection, connection.makefile("rb") as responses:
            began_s = time.perf_counter()
            for number in range(requests + in_flight):
                if number >= in_flight:
                    _receive(responses)
                if number < requests:
                    connection.sendall(frame)
            return {"seconds": time.perf_counter() - began_s}


def _connect(fields: dict[str, str | int]) -> socket.socket:
    host, _, port = str(fields["bootstrap"]).rpartition(":")
    connection = socket.create_connection((host, int(port)))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if "ca" not in fields:
        return connection
    context = ssl.create_default_context(cafile=str(fields["ca"]))
    return context.wrap_socket(connection, server_hostname=host)


def _receive(responses: BinaryIO) -> None:
    frame = responses.read(int.from_bytes(responses.read(4)))
    response = frames.decode_response(ApiKey.PRODUCE, VERSION, memoryview(frame))[1]
    if code := response.responses[0].partition_responses[0].error_code:
        raise OSError(f"a Produce request has failed with the error code {code}")
