"""The health check of the broker's image. It exits with code 0 if the node is ready.

    python3 -m quorate_broker.cli.ready [URL of the Admin API]

The image has no curl. The check runs every few seconds, so it imports nothing of the broker.
"""

from __future__ import annotations

import http.client
import sys
import urllib.request

TIMEOUT_S = 5


def main(admin_url: str = "http://127.0.0.1:9644") -> None:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        without_proxy.open(f"{admin_url}/v1/status/ready", timeout=TIMEOUT_S).close()
    except (OSError, ValueError, http.client.HTTPException) as error:
        sys.exit(f"the node at {admin_url} is not ready: {error}")


if __name__ == "__main__":
    main(*sys.argv[1:2])
