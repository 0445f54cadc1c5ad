"""What the native extension and direct I/O gain, and what TLS costs."""

from __future__ import annotations

import contextlib

from comparison import load_programs
from comparison.cases import LIBRDKAFKA, RECORD_BYTES
from comparison.costs.case import CostCase, Rows, Run, relative_to_default
from comparison.topics import Topics
from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.certificates import Authority

BROKERS = {
    "default": (),
    "python": ("native.enable=false",),
    "cached": ("log.direct.io.enable=false",),
}
ROWS = {
    "16 KiB": ("default", 16, False),
    "16 KiB, without the extension": ("python", 16, False),
    "128 KiB": ("default", 128, False),
    "128 KiB, without the extension": ("python", 128, False),
    "128 KiB, without direct I/O": ("cached", 128, False),
    "128 KiB, with TLS": ("default", 128, True),
}
"""For each row, the broker, the batch size in KiB, and whether the client uses TLS."""
MEGABYTES = 128


def measure(run: Run) -> Rows:
    authority, megabytes = Authority(run.folder / "ca"), run.size(MEGABYTES)
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(load_programs.started([LIBRDKAFKA], run.folder))[LIBRDKAFKA]
        brokers, encrypted = {}, {}
        for name, settings in BROKERS.items():
            broker = brokers[name] = processes.Cluster(run.folder / name, 1, settings=settings)
            encrypted[name] = broker.add_tls_listener("tls", "SSL", authority.issue(name))
            stack.callback(broker.stop)
            broker.start()
            broker.wait_ready()
        for number, label in enumerate([*ROWS] * run.rounds):
            name, batch_kib, is_encrypted = ROWS[label]
            broker, figures = brokers[name], {}
            Topics(broker.bootstrap, 1).create(f"t{number}", 1)
            for way, verb in (("write", "produce"), ("read", "fetch")):
                before_s = usage.tree_cpu_seconds(broker.pid(1))
                result = client.run(
                    verb,
                    bootstrap=encrypted[name] if is_encrypted else broker.bootstrap,
                    ca=str(authority.certificate) if is_encrypted else "",
                    topic=f"t{number}",
                    partitions=1,
                    records=megabytes * 1_000_000 // RECORD_BYTES,
                    record_bytes=RECORD_BYTES,
                    batch_bytes=batch_kib << 10,
                    in_flight=5,
                )
                cpu_s = usage.tree_cpu_seconds(broker.pid(1)) - before_s
                if way == "write":  # the speed of so short a read depends on the client's pauses
                    figures["write: MB/s"] = megabytes / result["seconds"]
                figures[f"{way}: CPU seconds per GB"] = cpu_s * 1000 / megabytes
            yield label, figures


CASE = CostCase(
    "Native extension, direct I/O and TLS",
    f"""One librdkafka client writes {MEGABYTES} MB in records of 1 KiB to one broker, and then
    reads them. The size in each row is the batch size. Each figure is divided by that of a broker
    with default settings, which uses the [native extension](data-path.md) and direct I/O.""",
    measure,
    relative_to_default,
)
