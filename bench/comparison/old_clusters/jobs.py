"""What Quorate's own jobs cost with one-record batches, and with full batches."""

from __future__ import annotations

import contextlib
import functools
import pathlib
import tempfile
from collections.abc import Iterator

from comparison import systems
from comparison.costs.case import CostCase, Rows, Run
from comparison.old_clusters import clusters, planting
from comparison.old_clusters.clusters import PARTITIONS, PATIENCE_S, TOPIC, Backlog, Passes
from comparison.topics import Topics
from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.kafka.migration import Mirror
from quorate_testkit.waiting import eventually

MEGABYTES = 1_000
RECORDS_PER_BATCH = {"one record": 1, "full batches": 75}
Costs = Iterator[tuple[str, dict[str, float]]]


def measure(run: Run) -> Rows:
    megabytes = run.megabytes(MEGABYTES)
    for _ in range(run.rounds):
        rows: dict[str, dict[str, float]] = {}
        for shape, records in RECORDS_PER_BATCH.items():
            with tempfile.TemporaryDirectory(dir=run.folder) as made:
                for job, figures in _Jobs(pathlib.Path(made)).run_all(megabytes, records):
                    row = rows.setdefault(job, {})
                    row |= {f"{shape}: {name}": value for name, value in figures.items()}
        for job, row in rows.items():
            tiny, full = (row[f"{shape}: CPU s per GB"] for shape in RECORDS_PER_BATCH)
            yield job, row | {"ratio of the CPU times": tiny / full}


class _Jobs:
    """Runs each job on one broker, whose object store is a folder."""

    def __init__(self, folder: pathlib.Path) -> None:
        self._folder, self._store = folder, f"store.url={folder / 'store'}"
        self._passes: dict[processes.Cluster, Passes] = {}
        self._import_seconds = folder / "import-seconds"

    def run_all(self, megabytes: int, records_per_batch: int) -> Costs:
        with self._started("first", f"object.{self._store}") as broker:
            kill = functools.partial(broker.kill, 1)
            folder = broker.nodes[1].directory
            backlog = planting.plant(broker.bootstrap, folder, kill, megabytes, records_per_batch)
            self._passes[broker].take()
            broker.start(1)
            self._wait_for(broker, backlog)
            yield "recovery", self._since_imports(broker, backlog)
            with self._measured(broker, backlog) as figures:
                self._back_up(broker)
            yield "backup", figures
            with self._started("mirror") as target, self._measured(target, backlog) as figures:
                Mirror(target, broker.bootstrap).create(topics=[TOPIC], replication_factor=1)
                self._wait_for(target, backlog)
            yield "a mirror's first copy", figures
            with self._measured(broker, backlog) as figures:
                self._upload(broker, backlog)
            yield "upload", figures
        with self._started("restored", f"restore.{self._store}") as broker:
            self._wait_for(broker, backlog)
            yield "restore", self._since_imports(broker, backlog)

    @contextlib.contextmanager
    def _started(self, name: str, *settings: str) -> Iterator[processes.Cluster]:
        broker = processes.Cluster(self._folder / name, 1, settings=settings)
        self._passes[broker] = Passes(self._folder / name)
        broker.sources[1] = systems.HERE
        broker.environments[1] = self._passes[broker].environment(1)
        broker.environments[1]["IMPORT_SECONDS_FILE"] = str(self._import_seconds)
        broker.start()
        try:
            self._wait_ready(broker)
            yield broker
        finally:
            for node_id in broker.running:
                broker.kill(node_id)

    def _wait_ready(self, broker: processes.Cluster) -> None:
        is_ready = functools.partial(broker.get, 1, "/v1/status/ready")
        eventually(is_ready, "the start", PATIENCE_S, every_s=0.2)

    @contextlib.contextmanager
    def _measured(self, broker: processes.Cluster, backlog: Backlog) -> Iterator[dict[str, float]]:
        self._passes[broker].take()
        figures: dict[str, float] = {}
        before_s = clusters.cpu_seconds(broker.pid(1))
        yield figures
        figures |= self._since(broker, backlog, before_s)

    def _since_imports(self, broker: processes.Cluster, backlog: Backlog) -> dict[str, float]:
        """The figures of a job that runs while the broker starts."""
        return self._since(broker, backlog, float(self._import_seconds.read_text()))

    def _since(
        self, broker: processes.Cluster, backlog: Backlog, before_s: float
    ) -> dict[str, float]:
        """The figures of a job that began when the broker's CPU clock showed `before_s`."""
        cpu_s = clusters.cpu_seconds(broker.pid(1)) - before_s
        return {"CPU s per GB": cpu_s / backlog.size_bytes * 1e9} | self._passes[broker].take()

    def _back_up(self, broker: processes.Cluster) -> None:
        def is_completed() -> bool:
            found = broker.get(1, "/v1/backups/first") or {}
            if found.get("state") == "failed":
                raise ValueError(f"the backup has failed: {found}")
            return found.get("state") == "completed"

        eventually(lambda: broker.post(1, "/v1/backups/first", "PUT") == 202, "the backup's start")
        eventually(is_completed, "the backup", PATIENCE_S, every_s=0.2)

    def _upload(self, broker: processes.Cluster, backlog: Backlog) -> None:
        """The new limit of a segment makes the broker roll each log, and so upload all of it."""
        segment_bytes = backlog.size_bytes // PARTITIONS // 2
        settings = {"segment.bytes": str(segment_bytes), "remote.storage.enable": "true"}
        Topics(broker.bootstrap, 1).configure(TOPIC, settings)
        name = "quorate_tiered_uploaded_bytes_total"
        uploaded = functools.partial(usage.read_metric, broker.url(1), name)
        eventually(lambda: uploaded() >= backlog.size_bytes, "the uploads", PATIENCE_S, every_s=1)

    def _wait_for(self, broker: processes.Cluster, backlog: Backlog) -> None:
        self._wait_ready(broker)
        topics = Topics(broker.bootstrap, 1)
        eventually(lambda: topics.all_partitions([TOPIC]) or None, TOPIC, PATIENCE_S, every_s=0.2)
        count = functools.partial(topics.count_records, TOPIC, PARTITIONS)
        eventually(lambda: count() == backlog.records, "all records", PATIENCE_S, every_s=0.5)


CASE = CostCase(
    "Backups, uploads, recovery and mirrors",
    """One broker of Quorate runs each job on 1 GB of one-record batches, and on as many bytes in
    batches of 16 KiB. The object store is a folder, and the mirror's source is another broker. In
    the recovery, no batch is covered by a checkpoint, so the broker has to read all its logs. The
    recovery and the restore include the broker's whole start, except for Python's imports.""",
    measure,
)
