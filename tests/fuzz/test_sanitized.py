"""The native parser under libFuzzer and AddressSanitizer.

`test_fuzz.py` (target `walks`) compares its results with those of the reference in Python.
"""

import os
import pathlib
import platform
import re
import subprocess

import pytest

from quorate_testbed import native

CORPUS = pathlib.Path(__file__).parent / "corpus" / "walks"
TARGET = f"{platform.machine()}-unknown-linux-gnu"
FLAGS = (
    "-Zsanitizer=address",
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
)
RUNS = 3_000_000


@pytest.mark.full
def test_no_input_makes_the_native_parser_panic_or_read_outside_of_it(tmp_path):
    # RUSTC_BOOTSTRAP lets a stable compiler take the sanitizer's option.
    variables = {"RUSTFLAGS": " ".join(FLAGS), "RUSTC_BOOTSTRAP": "1"}
    command = ["cargo", "run", "--quiet", "--release", "--locked", "--target", TARGET]
    command += ["--manifest-path", native.SOURCES / "fuzz" / "Cargo.toml", "--"]
    command += [f"-runs={RUNS}", "-seed=1", "-max_len=2048", tmp_path, CORPUS]
    done = subprocess.run(
        command,
        env=os.environ | native.cargo_variables() | variables,
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr[-4_000:]
    covered = re.search(rf"#{RUNS}\s+DONE\s+cov: (\d+)", done.stderr)
    assert covered is not None, done.stderr[-4_000:]
    assert int(covered[1]) > 50
