"""One container's variables neither delete the cluster's data nor undo an administrator's work."""

import pytest

from quorate_broker.cli.kafka_image import changes
from quorate_broker.shared import config

FOREVER, SECOND = {"log.retention.hours": "-1"}, {"log.retention.ms": "1000"}
YEAR, COMPACT = {"log.retention.hours": "8760"}, {"log.cleanup.policy": "compact"}
TWO, THREE, FOUR = ({"num.partitions": count} for count in "234")


@pytest.mark.parametrize("is_alone", [True, False])
@pytest.mark.parametrize(
    ("before", "wanted", "stored", "results"),
    [
        (FOREVER, {}, FOREVER, (FOREVER, FOREVER)),
        (COMPACT, {}, COMPACT, (COMPACT, COMPACT)),
        (SECOND, {}, YEAR, (YEAR, YEAR)),
        (SECOND, {}, SECOND, ({}, {})),
        ({}, SECOND, FOREVER, (FOREVER, FOREVER)),
        ({}, SECOND, {}, (SECOND, {})),
        ({}, COMPACT, {}, (COMPACT, {})),
        (FOREVER, YEAR, FOREVER, (YEAR, FOREVER)),
        (SECOND, FOREVER, SECOND, (FOREVER, FOREVER)),
        ({}, FOREVER, SECOND, (FOREVER, FOREVER)),
        (FOREVER, FOREVER, SECOND, (SECOND, SECOND)),
        (TWO, THREE, TWO, (THREE, THREE)),
        (TWO, THREE, FOUR, (FOUR, FOUR)),
        (TWO, {}, TWO, ({}, TWO)),
        (TWO, {}, FOUR, (FOUR, FOUR)),
    ],
)
def test_what_a_start_changes(before, wanted, stored, results, is_alone):
    """`results` has the settings of a single broker, and those of several."""
    for _ in range(2):  # a restart changes nothing more
        found = changes.decide(before, wanted, stored, is_alone=is_alone)
        stored = {name: stored[name] for name in stored.keys() - found.drop} | found.put
        assert stored == results[not is_alone]
        assert bool(found.warnings) == (stored != wanted and bool(wanted or stored == before))
        before = found.remembered


@pytest.mark.parametrize("name", sorted({*changes.RETENTION} - {*COMPACT}))
def test_a_new_container_lowers_no_limit_of_retention(name):
    assert config.SETTINGS[name].scope is not config.Scope.BROKER
    found = changes.decide({}, {name: "60000"}, {name: "70000"}, is_alone=False)
    assert not found.put
    assert found.warnings[0].endswith(f"delete data, run `quorate settings set {name}=60000`")
