"""Adds this version's settings to the operator's table of releases. Run it for each release.

The table keeps only this minor version and the previous one, which moves the upgrade window.
"""

import json
import sys

from quorate_broker.core.metadata.records import FEATURE_LEVEL
from quorate_broker.shared.config.compatibility import kafka_settings
from quorate_broker.shared.config.settings import SETTINGS
from quorate_testbed import paths

FILE = paths.REPOSITORY / "operator/src/quorate_operator/model/released_settings.json"


def add(version: str) -> None:
    releases = json.loads(FILE.read_text(encoding="utf-8"))
    releases[version] = {
        "level": FEATURE_LEVEL,
        "settings": sorted({*SETTINGS, *kafka_settings.NAMES}),
    }
    minors = sorted({_parse_minor(name) for name in releases})[-2:]
    releases = {name: row for name, row in releases.items() if _parse_minor(name) in minors}
    FILE.write_text(json.dumps(releases, indent=1) + "\n", encoding="utf-8")


def _parse_minor(version: str) -> tuple[int, int]:
    major, minor, _ = version.split(".", 2)
    return int(major), int(minor)


if __name__ == "__main__":
    add(sys.argv[1])
