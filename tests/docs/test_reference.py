"""Pages of docs/reference that `make generate` writes from the code they describe."""

from __future__ import annotations

import json
import re

import pytest

from quorate_broker.cli.grammar import index
from quorate_broker.core.metadata import records
from quorate_broker.core.wire.apis import APIS
from quorate_broker.shared.config.settings import SETTINGS
from quorate_testbed import charts, pages
from quorate_testbed.generators.reference import FOLDER, PAGES
from quorate_testkit.broker.kafka import kafka_apis


@pytest.mark.parametrize("name", PAGES)
def test_a_generated_page_is_up_to_date(name: str) -> None:
    assert (FOLDER / name).read_text(encoding="utf-8") == PAGES[name](), "run make generate"


def first_column(page: str) -> set[str]:
    return set(re.findall(r"^\| \[?`?([\w.\[\]]+)", PAGES[page](), re.MULTILINE))


def test_topic_settings_are_listed_under_the_names_that_kafka_has_for_them() -> None:
    names = {"retention.ms", "cleanup.policy", "segment.bytes", "flush.messages", "write.caching"}
    assert names <= first_column("topic-settings.md")


def test_every_broker_setting_is_described_on_one_of_the_two_pages() -> None:
    defaults = set(re.findall(r"^\| `\S+` \| `(\S+)` ", PAGES["topic-settings.md"](), re.MULTILINE))
    assert SETTINGS.keys() - first_column("settings.md") - defaults == set()


def test_the_section_of_a_command_names_all_its_options() -> None:
    sections = PAGES["quorate.md"]().split("\n## ")[-len(index.COMMANDS) :]
    for command, section in zip(index.COMMANDS.values(), sections, strict=True):
        flags = {option.flags[-1] for option in command.options if not option.is_positional}
        assert flags <= set(re.findall(r"--[\w-]+", section)), section


def test_an_object_that_occurs_twice_has_its_fields_listed_once() -> None:
    fields = first_column("brokercluster.md")
    assert {"template.pod.spec.hostUsers", "flanking.template.pod"} <= fields
    assert "flanking.template.pod.spec.hostUsers" not in fields
    assert "Has the fields of `template.pod`." in PAGES["brokercluster.md"]()


def test_every_supported_feature_level_is_listed() -> None:
    levels = range(records.OLDEST, records.FEATURE_LEVEL + 1)
    assert set(map(str, levels)) <= first_column("feature-levels.md")


def test_fields_in_objects_and_lists_are_listed_with_their_paths() -> None:
    paths = {"replicas", "storage.retention.whenScaled", "listeners[].brokers[].nodePort"}
    assert paths <= first_column("brokercluster.md")
    assert "acls[].resource.patternType" in first_column("brokeruser.md")


def test_every_value_that_the_operators_chart_accepts_is_listed() -> None:
    """The page follows values.yaml, so it would omit a value that only the schema has."""

    def leaves(prefix: str, node: dict) -> set[str]:
        if "properties" not in node:
            return {prefix[1:]}
        children = node["properties"].items()
        return {path for name, child in children for path in leaves(f"{prefix}.{name}", child)}

    schema = json.loads((charts.OPERATOR / "values.schema.json").read_text(encoding="utf-8"))
    assert leaves("", schema) - first_column("chart-values.md") == {"global"}


def test_every_api_is_in_the_reference_and_a_missing_one_has_its_reason() -> None:
    assert APIS.keys() <= kafka_apis.KAFKA_4_4.keys()
    assert kafka_apis.KAFKA_4_4.keys() - APIS.keys() <= kafka_apis.REMARKS.keys()


def test_an_api_is_served_in_all_versions_of_kafka() -> None:
    served = {key: (api.first_read, api.max_version) for key, api in APIS.items()}
    assert served == {key: kafka_apis.KAFKA_4_4[key][1:] for key in APIS}


def test_headline_figures_are_those_of_the_reference() -> None:
    readme = (pages.DOCS.parent / "README.md").read_text(encoding="utf-8")
    _, _, section = readme.partition("\n## Figures\n")
    rows = re.findall(r"^\| .+ \| (.+ \| .+) \|$", section.partition("\n## ")[0], re.MULTILINE)
    lines = "".join(one.read_text("utf-8") for one in FOLDER.glob("benchmarks*.md")).splitlines()
    measured = [set(re.findall(r"[\d.]+", line)) for line in lines]
    assert len(rows) > 2
    version = re.match(r"Quorate ((?:after )?[\d.]+)", section)[1]
    assert f"compares Quorate {version} with" in (FOLDER / "benchmarks.md").read_text("utf-8")
    for row in rows:
        figures = set(re.findall(r"[\d.]+", row))
        assert any(figures <= one for one in measured), f"no row of the benchmarks has {row}"
