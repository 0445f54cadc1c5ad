"""Every published figure comes from a commit in the history, and its table names the version."""

import pathlib

import pytest

import compare
from comparison import cases, page, provenance, results
from comparison.cases import Case, Scope
from comparison.results import Header, Results, Sample
from quorate_testkit.broker import repository

RELEASE = repository.RELEASES["0.6.0"].commit
PUBLISHED = sorted((compare.DOCS / page.FOLDER).glob("*.json"))


def measured(version: str, kind: str = cases.START) -> Results:
    header = Header({"quorate": version, "kafka": "4.4.0"}, Scope(kinds=(kind,)), "a machine")
    return Results(header, [Sample(1, "quorate", Case(kind, 1), {"seconds": 1})])


@pytest.mark.parametrize("file", PUBLISHED, ids=lambda file: file.name)
def test_a_published_file_names_only_commits_in_the_history(file: pathlib.Path) -> None:
    assert provenance.find_untraceable(results.load(file), "HEAD") == []


@pytest.mark.parametrize(
    ("version", "cause"),
    [(f"{RELEASE}+", "with uncommitted changes"), ("0123456789", "not in the history")],
)
def test_other_results_are_refused_before_anything_is_written(version, cause, tmp_path) -> None:
    (plot := tmp_path / page.FOLDER / "start.svg").parent.mkdir()
    plot.write_text("an earlier plot")
    with pytest.raises(ValueError, match=cause):
        page.write(measured(version), tmp_path)
    with pytest.raises(ValueError, match=cause):
        page.publish(measured(version, cases.RESTARTS), tmp_path)
    assert [file.read_text() for file in tmp_path.rglob("*.*")] == ["an earlier plot"]


def test_a_commit_that_exists_is_untraceable_from_an_earlier_one() -> None:
    earlier = repository.RELEASES["0.5.0"].commit
    assert provenance.find_untraceable(measured(RELEASE), earlier) == [RELEASE]
    assert provenance.find_untraceable(measured(earlier), RELEASE) == []


def test_a_commit_between_two_releases_is_not_named_like_a_release() -> None:
    assert provenance.name_commit(RELEASE) == "Quorate 0.6.0"
    between = repository.RELEASES["0.5.0-dev.12"].commit
    assert provenance.name_commit(between) == "Quorate after 0.4.0"


def test_each_table_of_the_main_page_names_its_versions() -> None:
    assert "| s | Quorate 0.6.0 | Kafka 4.4.0 |" in page.page(measured(RELEASE))
