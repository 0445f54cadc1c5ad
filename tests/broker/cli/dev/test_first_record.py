"""A start takes as long as its imports, so each further library has to be accepted on purpose."""

import pytest

from quorate_testkit.broker import first_record

pytestmark = pytest.mark.process

LIBRARIES = {"cramjam", "crc32c", "lz4", "msgspec", "typing_extensions", "zstandard"}


def test_a_first_record_needs_few_libraries_and_no_admin_api(tmp_path) -> None:
    imported = first_record.list_imported(tmp_path)
    libraries = {name for name in imported if not name.startswith(".")}
    assert libraries <= LIBRARIES, "import further libraries at their first use"
    assert ".node.broker" in imported
    assert ".interfaces.admin.app" not in imported
