"""What it costs to check every record: this version beside one that looked at headers only.

    records.py                 the check alone, in this process: seconds
    records.py --before REV    whole brokers, both versions in turns, under the same load: minutes

REV is a commit of this repository, whose source is taken from its history. Batches are of 64 KiB.
Compare the CPU times. On shared cores, only the ratio of two throughputs is meaningful.
"""

from __future__ import annotations

import argparse
import io
import json
import os
import pathlib
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable

from quick import HERE, Sample, Target, broker, spread

from quorate_broker import config, native
from quorate_broker.cluster.topics.append_rules import append_rules
from quorate_broker.partition import admission
from quorate_broker.wire import batch
from quorate_broker.wire.batch import Codec, Record

BATCH_BYTES = 64 * 1024
CODECS = ("none", "lz4", "zstd")
SIZES = (100, 1024)


def seconds(work: Callable[[], object]) -> float:
    """Runs `work` repeatedly, and returns the lowest CPU time."""
    best = 1e9
    for _ in range(60):
        begin = time.process_time()
        work()
        best = min(best, time.process_time() - begin)
    return best


def check_alone() -> None:
    """Compares a plain copy and checksum with the full validation, both in Python and natively."""
    if native.PROBLEM:
        sys.exit(f"{native.PROBLEM}: `make setup` builds it")
    topic = config.TopicConfig.resolve(config.Settings(), {})
    both = [append_rules(config.Settings(native_enable=on), topic) for on in (False, True)]
    print(
        f"{'codec':6} {'record':>7} {'records':>8} {'checksum':>10} {'Python':>10} {'native':>10}"
    )
    for codec in CODECS:
        for size in SIZES:
            count = BATCH_BYTES // size
            values = [os.urandom(size // 2).hex().encode() for _ in range(count)]
            made = batch.build(
                [Record(None, value, timestamp_delta=n // 50) for n, value in enumerate(values)],
                timestamp_ms=1_000,
                attributes=Codec[codec.upper()],
            )
            times = [seconds(lambda made=made: batch.validate_produced(bytearray(made)))]
            times += [
                seconds(
                    lambda made=made, rules=rules: admission.admit(bytearray(made), rules, 1_000)
                )
                for rules in both
            ]
            print(f"{codec:6} {size:5} B {count:8}", *(f"{one * 1e6:7.0f} µs" for one in times))


def source_of(revision: str, folder: pathlib.Path) -> pathlib.Path:
    command = ["git", "archive", revision, "broker/src"]
    found = subprocess.run(command, cwd=HERE.parents[1], stdout=subprocess.PIPE, check=True)
    with tarfile.open(fileobj=io.BytesIO(found.stdout)) as archive:
        archive.extractall(folder, filter="data")
    return folder / "broker" / "src"


def load(target: Target, codec: str, size: int, megabytes: int) -> tuple[float, float]:
    """Returns MB/s and the broker's CPU seconds per GB, based on the records' uncompressed size."""
    before = target.cpu_seconds()
    records = megabytes * 1_000_000 // size
    command = [sys.executable, str(HERE / "load.py"), target.bootstrap, f"{codec}-{size}"]
    command += [str(records), str(size), str(BATCH_BYTES), codec]
    out = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=300).stdout
    result = json.loads(out)
    assert not result["failed"], result["failed"]
    cpu = target.cpu_seconds() - before
    return result["bytes"] / result["seconds"] / 1e6, cpu / (result["bytes"] / 1e9)


def compare(revision: str, rounds: int, megabytes: int) -> None:
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name:
        folder = pathlib.Path(name)
        old = source_of(revision, folder / "old")
        with broker(folder / "before", old) as before, broker(folder / "now") as now:
            print(f"{rounds} rounds of {megabytes} MB, batches of 64 KiB, acks=all\n")
            print(f"{'codec':6} {'record':>7} {'':7} {'MB/s':>24} {'broker CPU s/GB':>26}")
            for codec in CODECS:
                for size in SIZES:
                    samples = {"before": Sample(), "now": Sample()}
                    for _ in range(rounds):
                        for label, target in (("before", before), ("now", now)):
                            rate, cpu = load(target, codec, size, megabytes)
                            samples[label].mb_per_s.append(rate)
                            samples[label].cpu_per_gb.append(cpu)
                    for label, sample in samples.items():
                        rate, cpu = spread(sample.mb_per_s, 0), spread(sample.cpu_per_gb, 2)
                        print(f"{codec:6} {size:5} B {label:7} {rate:>24} {cpu:>26}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--before", metavar="REV")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--megabytes", type=int, default=32, help="per round")
    asked = parser.parse_args()
    if asked.before:
        compare(asked.before, asked.rounds, asked.megabytes)
    else:
        check_alone()


if __name__ == "__main__":
    main()
