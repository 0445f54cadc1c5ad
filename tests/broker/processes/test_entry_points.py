"""Every entry point other than a Kafka client, on one secured cluster.

Each row of `ENTRY_POINTS` is tested with ACLs, with its quotas, and while its partition's leader is
killed. All of them connect with TLS and a password, and use partitions on the native data path.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import functools
import json
import pathlib
import random
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable, Iterator
from typing import NamedTuple

import httpx
import pytest

from quorate_broker.features.processors.options import Options, group_id
from quorate_broker.interfaces.admin.flanking import processor_status as status
from quorate_testbed import paths
from quorate_testkit.broker import processes, secured_site
from quorate_testkit.broker.processes import eventually
from quorate_testkit.broker.secured_site import BROKER, FLANKING, PASSWORD, Site

pytestmark = pytest.mark.process

LEADER = 3
"""The broker that leads the partitions, and that the last test kills. No request is sent to it."""
TEXT = random.Random(1).randbytes(10_000).hex()
LINE = json.dumps({"level": "error", "message": TEXT})
RATE = 8_000
"""A quota in bytes per second, which a single `LINE` exceeds even when it is compressed."""
WRITES, READS = "producer_byte_rate", "consumer_byte_rate"
WAIT_S = 120
FAILED_HANDSHAKES = (httpx.ConnectError, httpx.ReadError)
"""On a busy machine, a handshake can exceed the broker's time limit. With TLS 1.3, the client may
notice that only when it reads. An established connection ends with another error."""


class DeniedError(Exception):
    """The user lacks an ACL."""


def accepted(response: httpx.Response) -> bool:
    if response.status_code == 403:
        raise DeniedError(response.text)
    return response.is_success


# Each function acts as the user `name`, on the topic of that name. It returns whether it succeeded.


def read_on_page(site: Site, name: str) -> bool:
    response = site.request(BROKER, "admin", f"/ui/api/views/records?name={name}", name)
    return accepted(response) and bool(response.json()["rows"])


def write_on_page(site: Site, name: str) -> bool:
    body = {"name": name, "value": LINE}
    return accepted(site.request(BROKER, "admin", "/ui/api/actions/write-record", name, json=body))


def write_over_http(node: int, site: Site, name: str) -> bool:
    return accepted(site.request(node, "proxy", f"/topics/{name}/records", name, json=[TEXT]))


def read_over_http(node: int, site: Site, name: str) -> bool:
    response = site.request(node, "proxy", f"/topics/{name}/records", name)
    return accepted(response) and TEXT in response.text


def consume_over_http(node: int, site: Site, name: str) -> bool:
    send, instance = functools.partial(site.request, node, "proxy", user=name), uuid.uuid4().hex
    path = f"/consumers/{name}/instances/{instance}"
    options = {"name": instance, "format": "json", "auto.offset.reset": "earliest"}
    partitions = {"partitions": [{"topic": name, "partition": 0}]}
    return (
        accepted(send(f"/consumers/{name}", json=options))
        and accepted(send(f"{path}/assignments", json=partitions))
        and accepted(polled := send(f"{path}/records?timeout=10000"))
        and TEXT in polled.text
    )


def use_registry(node: int, site: Site, name: str) -> bool:
    path, doc = f"/subjects/{name}-value/versions", f"{uuid.uuid4()} {TEXT}"
    schema = json.dumps({"type": "record", "name": "Line", "doc": doc, "fields": []})
    if not accepted(site.request(node, "registry", path, name, json={"schema": schema})):
        return False
    return doc in site.request(node, "registry", f"{path}/latest", name).text


def run_command(site: Site, name: str, *words: str) -> str:
    command = [pathlib.Path(sys.executable).with_name("quorate"), *words, *site.options(name)]
    done = subprocess.run(command, input=LINE, capture_output=True, text=True, timeout=WAIT_S)
    if "quorate acls create" in done.stderr:
        raise DeniedError(done.stderr)
    return "" if done.returncode else done.stdout


def produce(site: Site, name: str) -> bool:
    return "Wrote 1 record" in run_command(site, name, "produce", name)


def consume(site: Site, name: str) -> bool:
    return TEXT in run_command(site, name, "consume", name, "--until-end")


def back_up(site: Site, name: str) -> bool:
    if not run_command(site, name, "backup", "create", f"b{uuid.uuid4().hex}"):
        return False
    return "is intact" in run_command(site, name, "backup", "verify", f"--store={site.store}")


def process(site: Site, name: str) -> bool:
    folder = pathlib.Path(tempfile.mkdtemp(dir=site.folder))
    secret = {"bootstrap.servers": site.listener, "ca.crt": site.authority.certificate.read_text()}
    secret |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"}
    (folder / "secret").mkdir()
    for key, text in (secret | {"username": name, "password": PASSWORD}).items():
        (folder / "secret" / key).write_text(text)
    options = Options(
        name=name,
        function="rules:alert",
        source=paths.REPOSITORY / "examples/processors",
        input=[name],
        output=["alerts"],
        credentials_dir=folder / "secret",
        status_dir=folder,
    )

    def has_produced() -> bool:
        found = status.read(folder, 0)
        if "no ACL" in repr(found):
            raise DeniedError(found)
        return found.produced > 0

    site.shop.write(name, LINE.encode())
    command = [processes.broker_python(), "-m", "quorate_broker", *options.arguments()]
    with subprocess.Popen(command) as running:
        try:
            return eventually(has_produced, "an alert", WAIT_S)
        finally:
            running.terminate()


class EntryPoint(NamedTuple):
    use: Callable[[Site, str], bool]
    acls: tuple[str, ...]
    """The operation, type and name of each ACL that it needs. `{}` is the name of its user."""
    quotas: tuple[str, ...]
    """The quotas that are tested. If there are none, no quota may apply."""


READER, WRITER = ("READ TOPIC {}",), ("WRITE TOPIC {}",)
PROCESSOR = ("WRITE TOPIC alerts", "ALL TOPIC {}-dead-letters", f"READ GROUP {group_id('{}')}")
ENTRY_POINTS = {
    "page-reads": EntryPoint(read_on_page, READER, (READS,)),
    "page-writes": EntryPoint(write_on_page, WRITER, (WRITES,)),
    "command-reads": EntryPoint(consume, READER, (READS,)),
    "command-writes": EntryPoint(produce, WRITER, (WRITES,)),
    "processor": EntryPoint(process, READER + PROCESSOR, (READS, WRITES)),
    "backup": EntryPoint(back_up, ("ALTER CLUSTER kafka-cluster",), ()),
    **{
        f"{name}-{node}": EntryPoint(functools.partial(use, node), acls, quotas)
        for node in (BROKER, FLANKING)
        for name, use, acls, quotas in (
            ("http-writes", write_over_http, WRITER, (WRITES,)),
            ("http-reads", read_over_http, READER, (READS,)),
            ("http-consumer", consume_over_http, (*READER, "READ GROUP {}"), (READS,)),
            ("registry-writes", use_registry, WRITER, (WRITES,)),
            ("registry-reads", use_registry, WRITER, (READS,)),
        )
    },
}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("entry-points")
    with secured_site.running(folder, ENTRY_POINTS, "quota.window.num=1") as made:
        made.create_topics(LEADER, "alerts", *ENTRY_POINTS)
        for name in ENTRY_POINTS:
            made.shop.write(name, LINE.encode())
        eventually(
            lambda: made.metric("quorate_native_lent_logs", LEADER) >= len(ENTRY_POINTS),
            "all partitions on the native data path",
        )
        yield made


def succeed(site: Site, name: str) -> None:
    def attempt() -> bool:
        with contextlib.suppress(*FAILED_HANDSHAKES):  # no request arrived, so a client tries again
            return ENTRY_POINTS[name].use(site, name)
        return False

    eventually(attempt, f"success of {name}", WAIT_S)


def grant(site: Site, name: str, **quotas: int) -> None:
    site.grant(name, *(acl.format(name) for acl in ENTRY_POINTS[name].acls), **quotas)


@pytest.mark.parametrize("name", ENTRY_POINTS)
def test_it_needs_its_acls_and_counts_against_its_quotas(site: Site, name: str) -> None:
    def throttled_s() -> dict[str, float]:
        metric = 'quorate_quota_throttle_seconds_total{{quota="{}"}}'
        return {one: site.metric(metric.format(one)) for one in (READS, WRITES)}

    with pytest.raises(DeniedError):
        succeed(site, name)
    grant(site, name, **dict.fromkeys(ENTRY_POINTS[name].quotas or (READS, WRITES), RATE))
    before = throttled_s()

    def is_throttled() -> bool:  # some entry points delay only the next request
        succeed(site, name)
        exceeded = tuple(one for one, seconds in throttled_s().items() if seconds > before[one])
        return exceeded == ENTRY_POINTS[name].quotas

    eventually(is_throttled, "throttling by exactly its quotas", WAIT_S)
    grant(site, name)


def test_all_of_them_work_after_the_leader_is_killed(site: Site) -> None:
    for name in ENTRY_POINTS:
        grant(site, name)
    succeed(site, f"registry-writes-{BROKER}")
    site.lead(LEADER, "_schemas", *ENTRY_POINTS)
    with concurrent.futures.ThreadPoolExecutor(len(ENTRY_POINTS)) as threads:
        site.cluster.kill(LEADER)
        list(threads.map(functools.partial(succeed, site), ENTRY_POINTS))
