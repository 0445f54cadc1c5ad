"""Loads the configuration from a file, the environment and `--set`.

The environment overrides the file, and `--set` overrides both.

A file is TOML or JSON. Nested tables are flattened with dots, so `log.segment.bytes = 1`,
`[log.segment] bytes = 1` and `"log.segment.bytes" = 1` are the same key. If one setting's name is a
prefix of another setting's name (`max.connections` and `max.connections.per.ip`), one of the two
names must be quoted.

The name of an environment variable is QUORATE_ followed by the setting's name in upper case, with
underscores for dots. All errors are collected and raised together, each with its source, but a
syntax error hides the other errors of its file. Errors that only follow from another are omitted.
Read next: `syntax`, `values` (one value), `complete` (conflicts between settings).
"""

from __future__ import annotations

import difflib
import pathlib
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from quorate_broker.shared.config.compatibility import kafka_settings
from quorate_broker.shared.config.listeners import flatten
from quorate_broker.shared.config.loading import syntax, text_file, values
from quorate_broker.shared.config.loading.complete import Inconsistency, complete
from quorate_broker.shared.config.loading.mistakes import Mistake, Origin, Source
from quorate_broker.shared.config.setting import ConfigError, Setting
from quorate_broker.shared.config.settings import SETTINGS, Settings

ENVIRONMENT_PREFIX = "QUORATE_"
# These variables also begin with QUORATE_, but they configure the operator or the tests.
NOT_SETTINGS = re.compile(
    r"QUORATE_(CACHE|CLUSTER|PROVIDER|KEEP_CLUSTER|DEBIAN_MIRROR|KUBERNETES_BINARIES|REWRITE"
    r"|(BED|TEST|CHAOS|OPERATOR)_\w+)"
)
# Variables for fault injection. The tests' entry point removes them before it loads the settings.
TEST_SWITCHES = frozenset({"QUORATE_CRASH_POINT", "QUORATE_CRASH_SEEN", "QUORATE_SABOTAGE"})
# A Service called `quorate-admin` makes Kubernetes set QUORATE_ADMIN_PORT=tcp://10.0.0.7:9644 in
# every pod of its namespace (service links). These variables are not settings.
SERVICE_LINK_NAME = re.compile(r"\w+(_SERVICE_HOST|_SERVICE_PORT\w*|_PORT_\d+_(TCP|UDP|SCTP)\w*)")
SERVICE_LINK_VALUE = re.compile(r"(tcp|udp|sctp)://.*")
# The names that Kafka uses for these settings, for "did you mean" suggestions.
OTHER_NAMES = {
    "broker.id": "node.id",
    "broker.rack": "rack",
    "log.dir": "data.dir",
    "log.dirs": "data.dir",
    "advertised.listeners": "listeners",
    "controller.quorum.voters": "seeds",
    "controller.quorum.bootstrap.servers": "seeds",
}


def load(
    path: pathlib.Path | None,
    environ: Mapping[str, str],
    overrides: Sequence[str] = (),
) -> Settings:
    """Load this node's settings. Each of the `overrides` has the form `key=value`.

    Raises a ConfigError that lists all errors.
    """
    settings, mistakes = check(path, environ, overrides)
    if mistakes:
        raise ConfigError(tuple(map(str, mistakes)))
    return settings


def find_mistakes(
    path: pathlib.Path | None,
    environ: Mapping[str, str],
    overrides: Sequence[str] = (),
) -> list[Mistake]:
    """Returns all errors that `load` would raise, in the order of the sources."""
    return check(path, environ, overrides)[1]


def check(
    path: pathlib.Path | None, environ: Mapping[str, str], overrides: Sequence[str]
) -> tuple[Settings, list[Mistake]]:
    """Returns the settings and the list of errors. Invalid values are left out of the settings."""
    reading = _LoadState()
    if path is not None:
        reading.file(path)
    reading.environment(environ)
    reading.overrides(overrides)
    in_file = [name for name, place in reading.places.items() if place.source is Source.FILE]
    settings, clashes = complete(reading.settings(), in_file)
    reading.add_clashes(clashes)
    return settings, sorted(reading.mistakes, key=lambda mistake: mistake.place)


def pinned(environ: Mapping[str, str], overrides: Sequence[str]) -> frozenset[str]:
    """The names of the settings that the environment or the command line sets."""
    variables = {row.environment: row.name for row in SETTINGS.values()}
    found = {variables[name] for name in environ if name in variables}
    found |= {override.partition("=")[0].strip() for override in overrides}
    return frozenset(found & SETTINGS.keys())  # other names have no effect


def nearest(name: str, names: Iterable[str]) -> str:
    near = difflib.get_close_matches(name, list(names), n=1, cutoff=0.6)
    return f"; did you mean {near[0]}?" if near else ""


def nearest_setting(key: str) -> str:
    """Return the setting that was probably meant, or "". `key` may also be Kafka's or Redpanda's
    name for the setting."""
    plain = re.sub(r"[_-]", ".", key.lower())
    others = {row.alias: row.name for row in SETTINGS.values()}
    others |= {row.topic_name: row.name for row in SETTINGS.values()} | OTHER_NAMES
    if plain in SETTINGS:
        return plain
    if found := others.get(key.lower()) or others.get(plain):
        return found
    near = difflib.get_close_matches(plain, [*SETTINGS, *kafka_settings.NAMES], n=1, cutoff=0.6)
    return near[0] if near else ""


class _LoadState:
    """The valid values and the errors found so far."""

    def __init__(self) -> None:
        self.values: dict[str, object] = {}
        self.without_effect: dict[str, None] = {}
        """The names of the settings that only Kafka has, in the order in which they were read."""
        self.mistakes: list[Mistake] = []
        self.places: dict[str, Origin] = {}
        """The place where each setting was set."""
        self.file_place = Origin()
        self.bad: set[str] = set()
        """The settings with an invalid value. `settings()` uses their defaults instead."""
        self.is_partial = False
        """Whether the file could not be parsed. Missing settings are then not reported, because
        they may be in the file."""

    def settings(self) -> Settings:
        given = frozenset(row.name for row in SETTINGS.values() if row.attribute in self.values)
        values: dict[str, Any] = self.values  # each value was validated by its `Setting`
        return Settings(**values, given=given, without_effect=tuple(self.without_effect))

    # -- a file

    def file(self, path: pathlib.Path) -> None:
        name = text_file.name(path)
        self.file_place = Origin(Source.NOWHERE, 0, name)
        try:
            text = text_file.read(path)
        except text_file.UnreadableError as error:
            place = Origin(Source.FILE, error.line, name)
            self.mistakes.append(Mistake(place, "", error.text, is_unreadable=True))
            self.is_partial = True
            return
        is_json = text.lstrip().startswith("{") or path.suffix.lower() == ".json"
        try:
            table = syntax.parse(text, is_json=is_json)
        except syntax.InvalidSyntaxError as error:
            self._add(Origin(Source.FILE, error.line, name), "", error.text)
            self.is_partial = True
            return
        place = Origin(Source.FILE, 0, name)
        for key, value in flatten(table, ""):
            if key in self.places or key in self.without_effect:  # in another notation
                self._add(place, key, values.REPEATED)
            else:
                self._take(key, value, place)

    # -- the environment and the command line

    def environment(self, environ: Mapping[str, str]) -> None:
        rows = {row.environment: row for row in SETTINGS.values()}
        for variable in sorted(environ):
            if not variable.startswith(ENVIRONMENT_PREFIX) or NOT_SETTINGS.fullmatch(variable):
                continue
            if SERVICE_LINK_NAME.fullmatch(variable):
                continue
            if SERVICE_LINK_VALUE.fullmatch(environ[variable]):
                continue
            place = Origin(Source.ENVIRONMENT, 0, variable)
            if variable in TEST_SWITCHES:
                self._add(place, "", "injects faults and is only for tests; unset it")
            elif variable in rows:
                self._take_text(rows[variable], environ[variable], place)
            elif self._take_from_kafka(_name_of(variable), environ[variable], place):
                continue
            else:
                near = difflib.get_close_matches(variable, list(rows), n=1, cutoff=0.6)
                self.bad.update(rows[name].name for name in near)
                self._add(place, "", f"unknown variable{nearest(variable, rows)}")

    def overrides(self, overrides: Sequence[str]) -> None:
        place = Origin(Source.COMMAND_LINE, 0, "--set")
        for override in overrides:
            key, equals, text = override.partition("=")
            row = SETTINGS.get(key.strip())
            if not equals:
                self._add(place, override, "needs a value: --set KEY=VALUE")
            elif row is None:
                if not self._take_from_kafka(key.strip(), text, place):
                    self._add_unknown(place, key.strip())
            else:
                self._take_text(row, text, place)

    def _take_text(self, row: Setting, text: str, place: Origin) -> None:
        try:
            value = values.from_text(row, text)
        except ValueError as error:
            self._add(place, row.name, str(error))
            self.bad.add(row.name)
        else:
            self._take(row.name, value, place)

    # -- one value

    def _take(self, key: str, value: object, place: Origin) -> None:
        row = SETTINGS.get(key)
        if row is None:
            if not self._take_from_kafka(key, values.text_of(value), place):
                self._add_unknown(place, key)
            return
        self.places[key] = place
        wrong = values.find_wrong(row, value)
        for text in wrong:
            self._add(place, key, text)
        if wrong:
            self.bad.add(key)
        else:
            self.values[row.attribute] = row.check(value)
            self.bad.discard(key)

    def _take_from_kafka(self, key: str, text: str, place: Origin) -> bool:
        """Accept or reject a setting that only Kafka has. Returns False for any other name."""
        problem = kafka_settings.find_problem(key, text)
        if problem:
            self._add(place, key, problem)
        elif problem is not None:
            self.without_effect[key] = None
        return problem is not None

    def _add(self, place: Origin, setting: str, text: str) -> None:
        self.mistakes.append(Mistake(place, setting, text))

    def _add_unknown(self, place: Origin, key: str) -> None:
        near = nearest_setting(key)
        whole = next((name for name in SETTINGS if key.startswith(f"{name}.")), "")
        if whole and not near.startswith(f"{whole}."):
            if whole not in self.bad:
                self._add(place, whole, _no_table(SETTINGS[whole]))
            self.bad.add(whole)
            return
        self.bad.add(near)
        self._add(place, key, "unknown setting" + (f"; did you mean {near}?" if near else ""))

    # -- conflicts between values

    def add_clashes(self, clashes: Iterable[Inconsistency]) -> None:
        """Report conflicts, except those that are only a consequence of an earlier error."""
        for clash in clashes:
            named = _settings_in(f"{clash.setting} {clash.text}")
            if "node.role" in self.bad or self.bad.intersection(named):
                continue
            places = [self.places[name] for name in named if name in self.places]
            if places:
                self._add(places[0], clash.setting, clash.text)
            elif not self.is_partial:
                self._add(self.file_place, clash.setting, clash.text)


def _name_of(variable: str) -> str:
    return variable.removeprefix(ENVIRONMENT_PREFIX).lower().replace("_", ".")


def _settings_in(text: str) -> list[str]:
    """The settings that a message mentions, by name or variable, in order."""
    variables = {row.environment: row.name for row in SETTINGS.values()}
    words = [variables.get(word, word) for word in re.findall(r"\w+(?:\.\w+)*", text)]
    return [word for word in words if word in SETTINGS]


def _no_table(row: Setting) -> str:
    if row.name == "listeners":
        return (
            "must be an array of tables: write [[listeners]] in TOML, or a list of objects in JSON"
        )
    return f"is a single value ({row.kind}), not a table"
