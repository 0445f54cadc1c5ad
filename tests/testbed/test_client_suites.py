"""What `make test-suites` makes of the reports of test programs."""

from __future__ import annotations

from dataclasses import dataclass

from quorate_testkit.broker.kafka import suite_results

BOTH = {"kafka": "4", "quorate": "0.1"}
EVENTS = """\
{"Action":"run","Test":"TestRead"}
{"Action":"run","Test":"TestRead/first"}
{"Action":"fail","Test":"TestRead/first"}
{"Action":"fail","Test":"TestRead"}
{"Action":"run","Test":"TestWrite"}
{"Action":"pass","Test":"TestWrite"}
{"Action":"run","Test":"TestOld"}
{"Action":"skip","Test":"TestOld"}
{"Action":"run","Test":"TestLast"}
panic: test timed out
"""
JUNIT = """\
<testsuites><testsuite>
<testcase classname="test.integration.test_admin" name="test_list" />
<testcase classname="test.integration.test_admin" name="test_create" />
<testcase classname="test.integration.test_admin" name="test_create"><error /></testcase>
<testcase classname="test.integration.test_sasl" name="test_plain"><skipped /></testcase>
</testsuite></testsuites>
"""


@dataclass(frozen=True)
class Suite:
    name: str
    version: str


def test_a_go_test_that_never_ended_has_failed() -> None:
    assert suite_results.read_events(EVENTS.splitlines()) == {
        "TestRead": "failed",
        "TestWrite": "passed",
        "TestOld": "skipped",
        "TestLast": "failed",
    }


def test_a_python_test_that_fails_while_it_is_torn_down_has_failed() -> None:
    assert suite_results.read_junit(JUNIT) == {
        "test_admin::test_list": "passed",
        "test_admin::test_create": "failed",
        "test_sasl::test_plain": "skipped",
    }


def test_the_page_counts_what_ran_and_names_each_failure_with_its_reason() -> None:
    results = {
        ("client", "kafka"): {"a": "passed", "b": "passed", "c": "skipped", "d": "failed"},
        ("client", "quorate"): {"a": "passed", "b": "failed", "c": "skipped", "d": "failed"},
    }
    reasons = {"client": {"b": "it is missing"}}
    page = suite_results.page(
        [Suite("client", "1.2"), Suite("not-run", "1")], results, reasons, BOTH
    )
    rows = [line for line in page.splitlines() if line.startswith("| client ")]
    assert rows == [
        "| client | 1.2 | 3 | 2 | 1 |",
        "| client | `b` | passed | failed | it is missing |",
        "| client | `d` | failed | failed | not known |",
    ]
    assert "not-run" not in page


def test_tests_of_a_class_share_a_row_if_they_have_the_same_reason_and_results() -> None:
    failed = dict.fromkeys(["A#a[1]", "A#b[1]", "A#c[1]", "A#d[1]"], "failed")
    results = {("java", "kafka"): failed | {"A#d[1]": "passed"}, ("java", "quorate"): failed}
    reasons = {"java": {"A": "of the class", "A#c": "of the method"}}
    assert suite_results.page([Suite("java", "1")], results, reasons, BOTH).splitlines()[-3:] == [
        "| java | `A` (2 tests) | failed | failed | of the class |",
        "| java | `A#c[1]` | failed | failed | of the method |",
        "| java | `A#d[1]` | passed | failed | of the class |",
    ]


def test_tests_with_the_same_results_and_cause_share_a_row() -> None:
    failed = dict.fromkeys("abc", "failed")
    results = {("go", "kafka"): failed, ("go", "quorate"): failed}
    reasons = {"go": {"a": "one cause", "b": "another cause", "c": "one cause"}}
    assert suite_results.page([Suite("go", "1")], results, reasons, BOTH).splitlines()[-2:] == [
        "| go | `a`, `c` | failed | failed | one cause |",
        "| go | `b` | failed | failed | another cause |",
    ]


def test_a_suite_that_was_not_run_keeps_its_lines() -> None:
    suites = [Suite("client", "1.2"), Suite("other", "7")]
    of_both = {
        (suite.name, system): {"a": "failed", "b": "passed"}
        for suite in suites
        for system in suite_results.COLUMNS
    }
    reasons = {suite.name: {"a": "it is missing"} for suite in suites}
    whole = suite_results.page(suites, of_both, reasons, BOTH)
    of_one = {key: found for key, found in of_both.items() if key[0] == "other"}
    assert suite_results.page(suites, of_one, reasons, BOTH, whole) == whole
    newer = [Suite("client", "1.3"), Suite("other", "7")]
    assert "client |" not in suite_results.page(newer, of_one, reasons, BOTH, whole)
    for system in BOTH:
        versions = BOTH | {system: "5"}
        assert "client |" not in suite_results.page(suites, of_one, reasons, versions, whole)
