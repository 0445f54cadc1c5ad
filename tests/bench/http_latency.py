"""How long a small GET takes on a kept connection, on a broker and on a flanking node.

    python tests/bench/http_latency.py [--requests 500]

Prints the median and the p99 for each HTTP port. The exit code is 1 if a median exceeds 3 ms.
"""

from __future__ import annotations

import argparse
import http.client
import pathlib
import statistics
import sys
import tempfile
import time
import urllib.parse

from quorate_testkit.broker import processes

BAR_MS = 3.0
PATHS = {"admin": "/v1/status/ready", "proxy": "/topics"}


def measure(url: str, path: str, requests: int) -> list[float]:
    """Sends the requests sequentially, and returns the latency of each in milliseconds."""
    address = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(address.hostname or "", address.port, timeout=10)
    took = []
    for _ in range(requests):
        began = time.perf_counter()
        connection.request("GET", path)
        answer = connection.getresponse()
        answer.read()
        took.append((time.perf_counter() - began) * 1000)
        assert answer.status == 200, answer.status
    connection.close()
    return took


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--requests", type=int, default=500)
    chosen = parser.parse_args()
    medians = []
    with (
        tempfile.TemporaryDirectory() as name,
        processes.cluster(pathlib.Path(name), nodes=1, flanking=1) as cluster,
    ):
        for node_id in cluster.nodes:
            for service, path in PATHS.items():
                took = sorted(measure(cluster.url(node_id, service), path, chosen.requests))
                medians.append(statistics.median(took))
                late = took[int(len(took) * 0.99)]
                print(f"node {node_id} {service:8} {medians[-1]:6.2f} ms, p99 {late:6.2f} ms")
    return 0 if max(medians) < BAR_MS else 1


if __name__ == "__main__":
    sys.exit(main())
