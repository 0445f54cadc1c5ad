"""Runs long work on a broker through the Admin API, and waits for its result."""

from __future__ import annotations

import secrets

from quorate_broker.cli import output
from quorate_broker.cli.connection.admin import Admin, NotFoundError
from quorate_broker.cli.output import CommandError, Json


def run(admin: Admin, collection: str, body: Json, activity: str) -> Json:
    """Start a job below the path `collection`. Each request waits on the broker for a while."""
    path = f"{collection}/{secrets.token_hex(12)}"
    job = admin.call("PUT", path, body)
    with output.progress() as report:
        while job["state"] == "running":
            report(activity)
            try:
                job = admin.call("GET", path)
            except NotFoundError:  # the broker has restarted, or another one has answered
                job = admin.call("PUT", path, body)
    if job["state"] == "failed":
        raise CommandError(job["error"])
    result: Json = job["result"]
    return result
