"""Decides when a promotion or a demotion may take its next step. This module performs no I/O.

The `find_*` functions return what the topic is waiting for, or an empty string.
Read next: `mirroring.service.promoter` and `mirroring.service.sealer`, which take the steps.
"""

from __future__ import annotations

import itertools
import statistics
from collections.abc import Iterable, Iterator, Sequence

import msgspec

from quorate_broker.core.metadata import mirror_history
from quorate_broker.core.metadata.mirrors import Loss, Reason, State, TopicMirror, Writer
from quorate_broker.features.mirroring.rules.progress import BURST_MS, REMEMBERED_WRITES, Progress
from quorate_broker.features.mirroring.rules.source_view import SourceTopic

QUIET_MS = 500
"""How long a source must not grow before a promotion that has accepted its writers."""
LEAST_SILENCE_MS = 5_000
"""How long Kafka must at least have been silent before any other planned promotion."""
MOST_SILENCE_MS = 120_000
"""The upper limit of that silence is a producer's default `delivery.timeout.ms`, which running
producers have to survive the switch."""
MAX_LOSSES = 1_000
"""The longest list of what a forced promotion gave up in one topic."""


class Report(msgspec.Struct, frozen=True):
    """What a leader knows about its partition."""

    version: int
    """The version of the topic's state on that broker, or -1 for an ordinary topic."""
    term: int
    end: int
    is_committed: bool
    """Whether a majority has stored all records before `end`."""
    open_transactions: tuple[tuple[int, int], ...]
    """The producer id and the first offset of each transaction."""
    progress: Progress
    size: int = -1
    """The bytes of a former primary's log or of one in a drill, or -1."""
    start: int = -1
    newest_ms: int = -1
    """The highest timestamp among the last records, or -1."""
    last_aborts: int = 0
    """How many markers at the end of a fenced log abort transactions with records in that log."""
    reset_offset: int = 0
    """The offset of the last of the log's `sequence_resets`."""


Reports = Sequence[Report | None]
"""A report for each partition of a topic, or None where no leader has answered."""


def is_handed_over(state: TopicMirror, source: SourceTopic, cluster_id: str) -> bool:
    """Whether the source was demoted for this cluster. An earlier swap's demotion is ignored."""
    role = source.role
    return (
        role is not None
        and role.state is State.DEMOTED
        and role.source_cluster_id == cluster_id
        and role.generation >= state.generation
    )


def find_missing(reports: Reports, source_ends: tuple[int, ...]) -> str:
    if len(reports) != len(source_ends):
        return f"the source has {len(source_ends)} partitions, and this cluster {len(reports)}"
    for index, (report, end) in enumerate(zip(reports, source_ends, strict=True)):
        if report is None or end < 0:
            return f"partition {index} has no leader {'at the source' if report else 'here'}"
        if report.end != end or not report.is_committed:
            return f"partition {index} ends at offset {report.end} here, and at {end} at the source"
        if not report.progress.is_verified:
            return f"partition {index} has not been compared with the source yet"
    return find_open_transaction(reports)


def list_write_ages(reports: Reports) -> list[int]:
    """Return how long ago the source's topic has grown, newest first, once for each burst."""
    found: list[int] = []
    for age in sorted(age for one in reports if one for age in one.progress.write_ages_ms):
        if not found or age - found[-1] >= BURST_MS:
            found.append(age)
    return found[:REMEMBERED_WRITES]


def find_usual_pause_ms(ages: Sequence[int]) -> int:
    """Return the median pause between the writes, or 0 if there are too few to tell."""
    pauses = [older - newer for newer, older in itertools.pairwise(ages)]
    return statistics.median_low(pauses) if len(pauses) > 1 else 0


def find_silence_ms(ages: Sequence[int]) -> int:
    """Return the silence that a promotion waits for: twice the usual pause, if that is short."""
    wanted_ms = 2 * find_usual_pause_ms(ages)
    return max(LEAST_SILENCE_MS, wanted_ms if wanted_ms <= MOST_SILENCE_MS else 0)


def is_written(ages: Sequence[int]) -> bool:
    return bool(ages) and ages[0] < find_silence_ms(ages)


def find_writer(reports: Reports) -> str:
    if not is_written(ages := list_write_ages(reports)):
        return ""
    return (
        "producers may still write to the source, so it has to be silent for "
        f"{find_silence_ms(ages) // 1000} s: stop them, or accept writable-source"
    )


def find_unsettled_trim(reports: Reports, source_starts: tuple[int, ...]) -> str:
    """Find a deletion at the source that is neither explained nor accepted.

    A promotion must not undo such a deletion, and must not accept it without being asked.
    """
    for index, (report, start) in enumerate(zip(reports, source_starts, strict=False)):
        if start < 0:
            return f"partition {index} has no leader at the source"
        if report and 0 <= report.progress.settled_start < start:
            return f"partition {index} is checking why the source has no records before {start}"
    return ""


def find_deleted_here(
    reports: Reports, source_starts: tuple[int, ...], retention_bytes: int
) -> str:
    """Find records that only this cluster has deleted, and that `retention.bytes` would keep.

    The reports must be older than the starts, since a copy follows the source's deletions.
    """
    for index, (report, start) in enumerate(zip(reports, source_starts, strict=False)):
        if report is None or (retention_bytes >= 0 and _may_reach(report, retention_bytes)):
            continue
        if 0 <= start < report.progress.settled_start:
            return (
                f"partition {index} has no records before offset {report.progress.settled_start} "
                f"here, but the source keeps those from offset {start} on"
            )
    return ""


def _may_reach(report: Report, size: int) -> bool:
    """Whether the log has this size, or may reach it once the copy is complete."""
    is_complete = report.progress.is_verified and report.end >= report.progress.source_end
    return not (is_complete and 0 <= report.size < size)


def find_open_transaction(reports: Reports) -> str:
    for index, report in enumerate(reports):
        for producer_id, offset in report.open_transactions if report else ():
            return (
                f"producer {producer_id} has an open transaction in partition {index}, from "
                f"offset {offset} on"
            )
    return ""


def find_unfenced(state: TopicMirror, reports: Reports) -> str:
    """After its fence, a log grows only by the markers of its open transactions."""
    for index, report in enumerate(reports):
        if report is None or report.term < state.term_floor:
            return f"partition {index} is electing a leader"
        if report.version != state.version or not (
            report.progress.is_fenced and report.is_committed
        ):
            return f"partition {index} has not stopped its writes yet"
    return ""


def record_ends(
    state: TopicMirror, reports: Sequence[Report], own: Writer, now_ms: int
) -> TopicMirror:
    """End the copy of a fenced topic, and enter this cluster, `own`, into its history."""
    ends = tuple(one.end for one in reports)
    complete_ms = max(state.complete_ms, min(one.progress.complete_ms for one in reports))
    writer = msgspec.structs.replace(
        own,
        starts=ends,
        since_ms=now_ms,
        copied_from=state.source_topic_id,
        complete_ms=complete_ms,
        is_diverged=state.is_diverged,
    )
    history = mirror_history.extend(state.history, writer)
    return msgspec.structs.replace(state, copied_ends=ends, history=history)


def list_losses(
    ends: Sequence[int], source_ends: Sequence[int], earlier: Sequence[int], others: Iterable[Loss]
) -> tuple[Loss, ...]:
    """List what a forced promotion gives up. `earlier` has the source's last known ends."""
    known = [max(pair) for pair in itertools.zip_longest(source_ends, earlier, fillvalue=-1)]
    losses = [*_list_missing_records(ends, known), *others]
    if not source_ends or min(source_ends) < 0:
        message = "the source could not be read, so it may have more records than are listed, and"
        losses.insert(0, Loss("records", -1, f"{message} newer group offsets and ACLs"))
    else:
        message = "the source's newest changes of group offsets and ACLs may not have been copied"
        losses.append(Loss("group-offset", -1, message))
    if len(losses) > MAX_LOSSES:
        left = len(losses) - MAX_LOSSES
        losses[MAX_LOSSES:] = [Loss(losses[-1].kind, -1, f"{left} more entries are not listed")]
    return tuple(losses)


def _list_missing_records(ends: Sequence[int], source_ends: Sequence[int]) -> Iterator[Loss]:
    for index, end in enumerate(source_ends):
        if index >= len(ends):
            yield Loss("records", index, "the partition was not copied")
        elif end > ends[index]:
            yield Loss("records", index, f"offsets {ends[index]} to {end - 1} were not copied")


def list_other_losses(state: TopicMirror, reports: Reports) -> Iterator[Loss]:
    """List what a forced promotion gives up before the end of the copy."""
    if state.is_diverged:
        message = "the source has lost copied records, so it may have others at the same offsets"
        yield Loss("records", -1, message)
    if state.reason == Reason.SOURCE_RECREATED:
        yield Loss("records", -1, "the source's topic was created again, and was not copied")
    for index, report in enumerate(reports):
        for producer_id, offset in report.open_transactions if report else ():
            message = f"the transaction of producer {producer_id} from offset {offset} was aborted"
            yield Loss("transaction", index, message)
