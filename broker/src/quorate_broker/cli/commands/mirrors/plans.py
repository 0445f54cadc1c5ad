"""Shows the plan of a request, and then sends exactly that request. Read next: `rules.plan`."""

from __future__ import annotations

import itertools
import time
from argparse import Namespace
from collections.abc import Callable, Iterable, Iterator

import msgspec

from quorate_broker.cli import output
from quorate_broker.cli.commands.mirrors import status
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError, Json
from quorate_broker.features.mirroring.rules.shapes import (
    MAX_LISTED,
    Plan,
    PlanFinding,
    Verb,
    shorten,
)
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.text import counted

RETRY_S = 0.5
"""Each plan reads both clusters, so it is repeated less often than a status."""
_OPTIONS = ("force", "written_back", "accept", "drill", "keep_drill")


class Request:
    """Sends one action to a mirror. The methods raise CommandError."""

    def __init__(self, session: Session, chosen: Namespace, verb: Verb) -> None:
        self.session = session
        self.chosen = chosen
        self.verb = verb
        self.plan: Plan | None = None
        given = {name: getattr(chosen, name, None) for name in _OPTIONS}
        given["topics"] = status.topic_patterns(chosen.topic)
        given["exclude_topics"] = status.topic_patterns(getattr(chosen, "exclude_topic", ()))
        self._body = {name: value for name, value in given.items() if value}

    def make_plan(self) -> Plan:
        """Ask until the plan has no obstacle that ends by itself."""
        clock = SystemClock()
        chosen = self.chosen
        end_ms = clock.monotonic_ms() + (0 if chosen.dry_run else chosen.timeout * 1000)
        with output.progress() as report:
            while True:
                found = self._post("plan", {**self._body, "verb": self.verb})
                self.plan = msgspec.convert(found, Plan)
                blocking = [one for one in self.plan.findings if one.is_blocking]
                is_temporary = bool(blocking) and all(one.is_temporary for one in blocking)
                if not is_temporary or clock.monotonic_ms() >= end_ms:
                    return self.plan
                report(f"Waiting, because {blocking[0].describe()}")
                time.sleep(RETRY_S)

    def send(self) -> Json:
        return self._post(self.verb, self._body | ({"plan_id": self.plan.id} if self.plan else {}))

    def _post(self, route: str, body: Json) -> Json:
        found: Json = self.session.admin.call(
            "POST", f"{status.path(self.chosen.name)}/{route}", body
        )
        return found

    def select(self, mirror: Json) -> list[Json]:
        """Return the status of the request's topics."""
        assert self.plan is not None, "only a request with a plan has a list of topics"
        names = {one.name for one in self.plan.topics}
        return [one for one in mirror["topics"] if one["name"] in names]

    @property
    def replaced(self) -> set[str]:
        return {one.name for one in self.plan.topics if one.discards} if self.plan else set()


def agree(
    request: Request, question: str, find_more: Callable[[], Iterable[PlanFinding]] = tuple
) -> bool:
    """Show the plan, and return whether to carry it out. `question` has {} for its topics.

    `find_more` adds the findings that only the command can make to a possible plan.
    Raises CommandError if the plan is impossible, or if the user declines.
    """
    chosen = request.chosen
    plan = request.make_plan()
    if plan.is_possible and plan.topics:
        plan = msgspec.structs.replace(plan, findings=(*plan.findings, *find_more()))
    if chosen.dry_run:
        output.show(chosen, msgspec.to_builtins(plan), describe(plan))
    else:
        output.note(*describe(plan))
    if blocking := [one for one in plan.findings if one.is_blocking]:
        raise CommandError(_explain_refusal(blocking))
    if not plan.topics:
        done = "made read-only" if request.verb == "reverse" else "changed"
        raise CommandError(
            f"no topic was {done}, because mirror {chosen.name} has none to {request.verb}; "
            "see `quorate mirror status`"
        )
    if not chosen.dry_run:
        output.confirm(chosen, question.format(counted(len(plan.topics), "topic")))
    return not chosen.dry_run


def _explain_refusal(blocking: list[PlanFinding]) -> str:
    if any(one.level == "obstacle" for one in blocking):
        return "nothing was changed: remove the obstacles above"
    options = " ".join(f"--accept {one}" for one in sorted({one.risk for one in blocking}))
    return f"nothing was changed: remove the risks above, or add {options}"


def describe(plan: Plan) -> Iterator[str]:
    changes: dict[str, list[str]] = {}
    for topic in plan.topics:
        effect = f"{topic.state} -> {topic.target}"
        if topic.discards:
            effect += ", as a new copy"
        changes.setdefault(effect, []).append(topic.name)
    yield from (f"Plan: {effect}: {shorten(names)}" for effect, names in changes.items())
    yield from describe_findings(plan.findings)


def describe_findings(findings: Iterable[PlanFinding]) -> Iterator[str]:
    """List the findings by subject, and end with those that keep the request from running."""
    ordered = sorted(
        findings, key=lambda finding: (finding.is_blocking, finding.subject, finding.level)
    )
    for (subject, level), same in itertools.groupby(
        ordered, lambda finding: (finding.subject, finding.level)
    ):
        listed = list(same)
        for finding in listed[:MAX_LISTED]:
            label = finding.risk or finding.state or subject
            yield f"{level.title()} ({label}): {finding.describe()}"
        if len(listed) > MAX_LISTED:
            yield f"{level.title()} ({subject}): `--dry-run -o json` lists all {len(listed):,}"
