"""What direct I/O costs consumers that start after the records were written.

    python tests/bench/late_readers.py [--rounds 5] [--megabytes 512]

One broker with `log.direct.io.enable=true` and one with `false` take turns. librdkafka writes a new
topic in batches of 128 KiB, and three consumers read all of it, one after the other.
"""

from __future__ import annotations

import argparse
import collections
import contextlib
import os
import pathlib
import tempfile
from collections.abc import Iterator

from comparison import load_programs, page, systems
from comparison.cases import LIBRDKAFKA, RECORD_BYTES
from comparison.load_programs import LoadProgram
from comparison.results import spread
from comparison.topics import Topics

STEPS = {
    "write": "produce",
    "first consumer": "fetch",
    "second consumer": "fetch",
    "third consumer": "fetch",
}
ORDER = {"partitions": 1, "record_bytes": RECORD_BYTES, "batch_bytes": 128 << 10, "in_flight": 5}


def measure(
    system: systems.System, program: LoadProgram, topic: str, megabytes: int
) -> Iterator[tuple[str, float, float]]:
    """Yields the name of each step, its MB/s, and the broker's CPU seconds per GB."""
    topics = Topics(system.bootstrap, 1)
    topics.create(topic, 1)
    os.sync()
    records = megabytes * 1_000_000 // RECORD_BYTES
    for step, verb in STEPS.items():
        cpu_s = systems.cpu_seconds(system)
        result = program.run(
            verb, bootstrap=system.bootstrap, topic=topic, records=records, **ORDER
        )
        cpu_s = systems.cpu_seconds(system) - cpu_s
        yield step, megabytes / result["seconds"], cpu_s * 1000 / megabytes
    topics.delete(topic)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--megabytes", type=int, default=512)
    options = parser.parse_args()
    found: dict[tuple[str, str, str], list[float]] = collections.defaultdict(list)
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        program = stack.enter_context(load_programs.started([LIBRDKAFKA], folder))[LIBRDKAFKA]
        brokers = {}
        for name, value in (("direct", "true"), ("buffered", "false")):
            (folder / name).mkdir()
            settings = [f"log.direct.io.enable={value}"]
            brokers[name] = systems.Quorate(folder / name, 1, more_settings=settings)
            stack.callback(brokers[name].kill_all)
            brokers[name].start()
        for number in range(options.rounds):
            for name, broker in brokers.items():
                for step, rate, cpu in measure(broker, program, f"t{number}", options.megabytes):
                    found[step, "MB/s", name].append(rate)
                    found[step, "CPU s per GB", name].append(cpu)
    columns = [(unit, name) for unit in ("MB/s", "CPU s per GB") for name in brokers]
    print("| |", *(f"{name}: {unit} |" for unit, name in columns))
    for step in STEPS:
        cells = (page.text(spread(found[step, *column])) for column in columns)
        print(f"| {step} |", *(f"{cell} |" for cell in cells))


if __name__ == "__main__":
    main()
