"""The Java load program of `make bench`, whose measurements only `make test-full` runs."""

import pytest

from comparison import load_programs
from comparison.cases import JAVA


def test_the_load_program_compiles_with_kafkas_jars_and_takes_orders(tmp_path):
    with (
        load_programs.started([JAVA], tmp_path, is_brief=True) as programs,
        pytest.raises(OSError, match="IllegalArgumentException: no-such-order"),
    ):
        programs[JAVA].run("no-such-order")
