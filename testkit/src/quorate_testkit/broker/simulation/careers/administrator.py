"""An administrator who knows the guides, and otherwise does what the product's messages say.

The administrator knows which cluster the applications use, and never gives up its topics.
If a message leaves no other way, or if the advice leads nowhere, the career fails.
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable

from quorate_testkit.broker.simulation.careers.applications import ACLS, Applications, set_acl
from quorate_testkit.broker.simulation.careers.ledger import ACCOUNTS, Ledger
from quorate_testkit.broker.simulation.careers.plans import Watch
from quorate_testkit.broker.simulation.careers.stage import (
    INTERRUPTED,
    KAFKA,
    CareerStage,
    Json,
    Output,
)
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.choices import Choices

DELETE = "topics delete {topic} --yes"
FORCE = "mirror resume {mirror} --topic {topic} --accept deleted-records --yes"
FOLLOW = "mirror follow {mirror} --topic {topic} --accept local-records --yes"
_ADVICE = (
    (r"then run `quorate mirror follow`", FOLLOW),
    (r"--written-back", "mirror resume {mirror} --topic {topic} --written-back"),
    (r"resume with force|resume --force", FORCE),
    (r"(?i)\bdelete (it|the topic|the copy)\b", DELETE),
    (r"reverse the topic here", "mirror reverse {mirror} --topic {topic} --yes"),
    (r"resume it\b", "mirror resume {mirror}"),
)
"""The words of a status, and the command that they stand for on a cluster that has to follow."""
_MOST_COMMANDS = 12
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.1, 6.0


class Administrator:
    """Runs the commands of one career."""

    def __init__(
        self,
        stage: CareerStage,
        ledger: Ledger,
        dice: random.Random,
        note: Callable[[str], None],
        choices: Choices,
    ) -> None:
        self._stage, self._ledger, self._dice, self._note = stage, ledger, dice, note
        self._choices = choices
        self._applications = Applications(ledger, dice)
        self.copied_again: set[str] = set()
        """The clusters that have lost one of their topics' histories."""

    def run(self, name: str, line: str, interrupt_s: float | None = None) -> Output:
        watch = Watch(self._stage, name, line) if Watch.applies_to(line) else None
        done = self._stage.command(name, line, interrupt_s)
        self._note(f"{name}$ quorate {line} -> {done.code}\n{done.text}".rstrip())
        if watch:
            watch.judge(done)
        return done

    def be_refused(self, name: str, line: str) -> None:
        must(bool(self.run(name, line).code), f"Q: `{line}` is not refused on {name}")
        self._note("command refused")

    def demand(self, name: str, line: str) -> str:
        done = self.run(name, line)
        must(not done.code, f"Q: `{line}` fails on {name}: {done.text}")
        return done.text

    def run_impatiently(self, name: str, line: str) -> Output:
        """Sometimes press Ctrl-C, and then run the command again, as the guides say."""
        if self._dice.random() < 0.7:
            return self.run(name, line)
        first = self.run(name, line, interrupt_s=10 ** self._dice.uniform(-2.7, -0.2))
        if first.code != INTERRUPTED:
            return first
        self._note("command interrupted")
        self._stage.sleep(0.1)
        states = {one["state"] for mirror in self._stage.mirrors(name) for one in mirror["topics"]}
        is_silent = "promoting" in states and not re.search("continues|goes on", first.text)
        must(not is_silent, "Q: a promotion goes on after Ctrl-C, and the command does not say so")
        if KAFKA in line and "reverse" in line:
            self._stage.skip(16)  # the lock on Kafka expires
        return self.run(name, line)

    def find_mirror(self, name: str, source: str) -> Json | None:
        return next((one for one in self._stage.mirrors(name) if one["name"] == source), None)

    def check_advice(self, name: str) -> None:
        """Check the status of the cluster that the applications use."""
        for mirror in self._stage.mirrors(name):
            for row in (*mirror["topics"], *mirror["skipped"]):
                is_live = row["name"] in self._ledger.topics
                must(
                    not (is_live and {DELETE, FOLLOW} & {*read_advice(row)}),
                    f"Q: {name} advises deleting the live topic {row['name']}: {row['message']}",
                )

    def check_calm(self, name: str, source: str) -> None:
        """A drill at the source raises no alert here, and changes no role."""
        mirror = self.find_mirror(name, source)
        assert mirror is not None
        rows = (*mirror["topics"], *mirror["skipped"])
        alerts = [one for one in rows if one["reason"] and not one.get("is_expected")]
        must(not alerts and mirror["role"] == "primary", f"Q: a drill disturbs {name}: {mirror}")

    def make_follow(self, name: str, source: str, is_promoting: bool = False) -> None:
        """Follow the advice on `name` until it has everything that `source` has."""
        stage, commands = self._stage, 0
        ends = stage.wait(self._applications.read_ends(stage.client(source)))
        pause_s, waited_s = _FIRST_PAUSE_S, 0.0
        while True:
            mirror = self.find_mirror(name, source)
            assert mirror is not None
            rows = {one["name"]: one for one in (*mirror["skipped"], *mirror["topics"])}
            if lines := [line for row in rows.values() if (line := self._choose(row))]:
                commands += 1
                must(commands < _MOST_COMMANDS, f"Q: the advice on {name} goes round in circles")
                self._carry_out(name, source, *lines[0])
                pause_s = _FIRST_PAUSE_S
            elif all(
                _is_complete(rows.get(one, {}), is_promoting) for one in self._ledger.topics
            ) and (stage.wait(self._applications.read_ends(stage.client(name))) == ends):
                self.heed_warnings(name, mirror["warnings"])
                return
            stuck = [(one["name"], one.get("state"), one["message"]) for one in rows.values()]
            must(waited_s < stage.patience_s, f"Q: no advice makes {name} follow {source}: {stuck}")
            (stage.sleep if pause_s < 1 else stage.skip)(pause_s)
            pause_s, waited_s = min(2 * pause_s, _LONGEST_PAUSE_S), waited_s + pause_s

    def _choose(self, row: Json) -> tuple[Json, str] | None:
        is_needed = row["name"] in self._ledger.topics or "state" in row
        options = read_advice(row) if is_needed else []
        others = [one for one in options if one != DELETE]
        if others and DELETE in options and self._choices.chance("copies_again", 1 / len(options)):
            return row, DELETE
        return (row, self._dice.choice(others or options)) if options else None

    def _carry_out(self, name: str, source: str, row: Json, line: str) -> None:
        ledger, topic = self._ledger, row["name"]
        self._note(f"advice: {row['reason'] or row['state']}")
        self._note(f"{name} says of {topic}: {row['message']}")
        self.demand(name, line.format(mirror=source, topic=topic))
        if line in (DELETE, FOLLOW) and topic in ledger.topics:
            self.note_new_copy(name)
        if topic == ACCOUNTS and line == FORCE:
            ledger.without_tombstones.add(name)
        if row["reason"] == "source-trimmed" and line == FORCE:
            ledger.trimmed.add(name)

    def note_new_copy(self, name: str) -> None:
        self.copied_again.add(name)
        self._ledger.trimmed.discard(name)

    def heed_warnings(self, name: str, warnings: list[str]) -> None:
        """A warning may name an ACL that only this cluster has."""
        for acl in sorted(set(ACLS) - self._ledger.acls[-1]):
            if any(str(acl) in one and "delete it" in one for one in warnings):
                self._stage.wait(set_acl(self._stage.client(name), acl, exists=False))


def read_advice(row: Json) -> list[str]:
    """A topic that waits for another one repeats that topic's message."""
    message = "" if re.match(r"topic \S+: ", row["message"]) else row["message"]
    return [line for words, line in _ADVICE if re.search(words, message)]


def _is_complete(row: Json, is_promoting: bool) -> bool:
    if is_promoting and row.get("state") == "promoted":
        return True
    return (row.get("state"), row.get("lag_records"), row.get("message")) == ("mirroring", 0, "")
