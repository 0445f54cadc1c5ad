"""A start takes as long as its imports, so each further module has to be accepted on purpose."""

import pytest

from quorate_testkit.broker import first_record

pytestmark = pytest.mark.process


def test_a_first_record_needs_no_further_modules(tmp_path) -> None:
    further = first_record.list_imported(tmp_path) - first_record.read_accepted()
    assert not further, (
        f"each start now imports {sorted(further)}. Import them at their first use, or accept them "
        "with `.venv/bin/python -m quorate_testkit.broker.first_record`"
    )


def test_a_first_record_needs_no_http_and_no_metrics() -> None:
    unused = {"starlette", "uvicorn", "prometheus_client", ".interfaces.admin.app"}
    assert not unused & first_record.read_accepted()
