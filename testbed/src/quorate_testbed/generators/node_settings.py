"""Writes the operator's table of node settings, because the operator cannot import the broker."""

import json

from quorate_broker.shared import config
from quorate_testbed import paths

FILE = paths.REPOSITORY / "operator/src/quorate_operator/model/node_settings.json"


def text() -> str:
    rows = (
        f' "{name}": {json.dumps([row.kind, row.minimum, row.maximum, row.choices, row.is_list])}'
        for name, row in sorted(config.SETTINGS.items())
        if row.scope is config.Scope.NODE
    )
    return "{\n" + ",\n".join(rows) + "\n}\n"


if __name__ == "__main__":
    FILE.write_text(text(), encoding="utf-8")
