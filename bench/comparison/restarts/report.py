"""The tables of the restart cases. Their results have their own file, so that any part of them can
be measured again and published alone."""

from __future__ import annotations

import dataclasses

from comparison import cases, results
from comparison.cases import Case
from comparison.charts import Chart
from comparison.restarts import events, timeline
from comparison.results import Results

FILE = "restarts.json"
PAGE = "benchmarks-restarts.md"
SYSTEMS = ("quorate", "previous", "kafka")
FIGURES = {
    "longest_s": ("Longest time from due to read", "s"),
    "normal_s": ("Time until the latency is normal again", "s"),
    "stop_s": ("Time that a broker needs to stop", "s"),
}
INTRODUCTION = (
    '`make bench ARGUMENTS="--kind restarts"` takes three brokers through a series of events under'
    " load, on one machine ({machine}). Three Java producers with default settings write keyed"
    " records of 500 bytes to 10 topics with three replicas, and 10 groups read them. The rate is"
    " 200 records/s with 1,000 partitions, and 300 records/s with more.",
    f"A single broker is started again {events.DOWN_S} s after it has ended, and the measurement"
    " includes its return. If all brokers are killed, they are started again immediately. Paused"
    f" brokers do not run for {events.STALL_S} s, and starved brokers run for a twentieth of that"
    f" time. The latency is normal when every record is read within {timeline.NORMAL_DELAY_S:g} s,"
    " and the time until then counts from when the brokers are started or resumed. A figure without"
    " a range comes from one round, or from rounds with equal results. The"
    " [results file]({folder}/restarts.json) contains every measurement.",
)


def case(partitions: int, event: str) -> Case:
    return Case(cases.RESTARTS, len(events.NODES), cases.JAVA, partitions=partitions, event=event)


def merge(published: Results | None, new: Results) -> Results:
    """Replaces the cases that were measured again. Results of another version of a system, or from
    another machine, are dropped."""
    if published is None or published.header.machine != new.header.machine:
        return new
    versions = {**published.header.versions, **new.header.versions}
    again = {(sample.system, sample.case) for sample in new.samples}
    kept = [
        sample
        for sample in published.samples
        if (sample.system, sample.case) not in again
        and published.header.versions[sample.system] == versions[sample.system]
    ]
    ordered = {system: versions[system] for system in SYSTEMS if system in versions}
    return Results(dataclasses.replace(new.header, versions=ordered), kept + new.samples)


def charts(found: Results) -> list[Chart]:
    order = list(events.EVENTS)
    measured = sorted(found.cases(), key=lambda one: (one.partitions, order.index(one.event)))
    made = []
    for figure, (title, unit) in FIGURES.items():
        rows = []
        for one in measured:
            values = {system: found.values(system, one, figure) for system in found.header.versions}
            row = {system: results.spread(each) for system, each in values.items() if each}
            if row:
                rows.append((_label(one), row))
        name = f"restarts-{figure.partition('_')[0]}"
        made.append(Chart(name, title, unit, tuple(rows)))
    return [chart for chart in made if chart.rows]


def caveats(found: Results) -> list[str]:
    """Returns sentences on missing records, and on clusters that began or ended abnormally."""
    missing, sentences = [], []
    for sample in found.samples:
        which, values = f"`{sample.system}` ({_label(sample.case)})", sample.values
        if values["failed_sends"] or values["delivered_percent"] < 100:
            missing.append(
                f"{which} had {values['failed_sends']:,.0f} failed sends, and"
                f" {values['delivered_percent']:g} % of its records were read."
            )
        if values["behind_before_s"] >= timeline.NORMAL_DELAY_S:
            sentences.append(f"{which} was {values['behind_before_s']:.0f} s behind at the start.")
        if not values["recovered"]:
            waited = f"{values['settled_s']:.0f} s"
            sentences.append(
                f"{which} had not recovered after {waited}; its times are lower bounds."
            )
    return (missing or ["No send failed, and every record was read."]) + sentences


def _label(one: Case) -> str:
    return f"{one.partitions:,} partitions, {events.EVENTS[one.event].label}"
