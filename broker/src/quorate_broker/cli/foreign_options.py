"""Translates an option of kcat, rpk or Kafka's tools whose meaning depends on its value or on its
command, such as `-X user=ann` or `--format json`. This module does no I/O.

The options that only have another name are in `suggestions`.
"""

from __future__ import annotations

import itertools
import re
import shlex
from collections.abc import Collection, Iterator, Sequence

from quorate_broker.cli.grammar.global_options import FORMATS

PROPERTIES = {
    "brokers bootstrap.servers metadata.broker.list": "--brokers HOST:PORT",
    "admin.hosts": "--admin URL",
    "registry.hosts schema.registry.url": "--registry URL",
    "user sasl.username": "--user NAME",
    "pass sasl.password": "--password-file FILE",
    "sasl.mechanism sasl.mechanisms": "--mechanism NAME",
    "tls.enabled admin.tls.enabled": "--tls",
    "tls.ca admin.tls.ca ssl.ca.location": "--cacert FILE",
    "tls.cert admin.tls.cert ssl.certificate.location": "--cert FILE",
    "tls.key admin.tls.key ssl.key.location": "--cert-key FILE",
    "group.id": "--group GROUP",
    "auto.offset.reset": "--from POSITION",
    "isolation.level": "--read-uncommitted",
    "compression.codec compression.type": "--compression CODEC",
}
"""The options for the names that follow -X in rpk and in kcat."""
_PLACEHOLDERS = {
    "t": "{topic}",
    "p": "{partition}",
    "o": "{offset}",
    "k": "{key}",
    "s": "{value}",
    "v": "{value}",
    "h": "{headers}",
    "T": "{timestamp}",
    "d": "{timestamp}",
}
_SECTIONS = {
    "topics describe": "-a -c -p -s --print-all --print-configs --print-partitions --print-summary",
    "groups describe": "-c -s -t --print-commits --print-lag-per-topic --print-summary",
}
_TIMES = ("--time", "--timestamp")
OFFSET_AT_TIME = "consume TOPIC --partition N --from TIME --count 1 --until-end --verbose"


def list_options(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each flag with the text that would be its value."""
    before_names = itertools.takewhile(lambda word: word != "--", words)
    for word, following in itertools.pairwise([*before_names, ""]):
        if re.match(r"--[A-Za-z]", word):
            flag, sign, value = word.partition("=")
            yield flag, value if sign else following
        elif re.match(r"-[A-Za-z]", word):
            yield word[:2], word[2:] or following


def advise(command: str, flag: str, value: str, known: Collection[str]) -> str:
    """Return a sentence, or the empty string. `known` has the flags of the command."""
    if flag in known:
        return _advise_on_value(command, flag, value, known)
    if flag in ("-X", "--config-opt", "--command-property"):
        return _advise_on_property(flag, value, known)
    if flag in ("-f", "--format"):
        return _advise_on_format(command, flag, value)
    if flag in _TIMES:
        return _advise_on_time(command, flag, value, known)
    if flag in _SECTIONS.get(command, "").split():
        return f"Omit {flag}: the command prints all sections. `-o json` has them as fields."
    if flag in ("-r", "--regex", "--match") and command in ("topics list", "groups list"):
        return f"Write the pattern without {flag}, and with * and ? as in a shell: 'orders*'."
    if flag in ("-r", "--regex") and "--match" in known:
        return f"Instead of {flag}, write --match with * and ? as in a shell: --match 'orders*'."
    if flag in ("-r", "--regex") and command == "consume":
        return "Name the topics. `quorate topics list PATTERN --template '{name}'` prints them."
    if flag == "-q":
        return "Omit -q: only results go to standard output."
    return ""


def _advise_on_property(flag: str, setting: str, known: Collection[str]) -> str:
    """The value is not repeated, because it may be a password."""
    name = setting.partition("=")[0]
    if setting == "isolation.level=read_committed":
        return f"Omit {flag} {name}: by default, only committed records are read."
    meant = next((ours for theirs, ours in PROPERTIES.items() if name in theirs.split()), "")
    if meant and meant.split()[0] in known:
        return f"Instead of {flag} {name}, did you mean {meant}?"
    if name.startswith(("security.", "ssl.", "sasl.", "enable.ssl.")):
        return f"Instead of {flag} {name}, put the setting into a file for --client-config FILE."
    return f"There is no {flag}. --client-config FILE reads a client's connection settings."


def _advise_on_time(command: str, flag: str, value: str, known: Collection[str]) -> str:
    """Kafka's tools take milliseconds, -2 and -1, which as positions would all be offsets."""
    if command.startswith("topics") and "--to" not in known:
        return (
            "`quorate topics describe TOPIC` shows the first and the last offsets. "
            f"For the offset at a time, run `quorate {OFFSET_AT_TIME}`."
        )
    position = f"@{value}" if value.isdecimal() else {"-2": "start", "-1": "end"}.get(value)
    meant = next((one for one in ("--from", "--to") if one in known), None)
    return f"Instead of {flag}, did you mean {meant} {position}?" if meant and position else ""


def _advise_on_format(command: str, flag: str, value: str) -> str:
    if "%" not in value and "{" not in value:
        meant = {"text": "table", "wide": "table"}.get(value, value)
        return f"Instead of {flag}, did you mean --output {meant if meant in FORMATS else 'json'}?"
    if command == "consume" and set(re.findall("%(.)", value)) <= _PLACEHOLDERS.keys():
        literal = value.replace("{", "{{").replace("}", "}}") if "%" in value else value
        template = re.sub("%(.)", lambda found: _PLACEHOLDERS[found[1]], literal)
        return f"Instead of {flag}, did you mean --template {shlex.quote(template)}?"
    return f"Instead of {flag}, did you mean --template? It has fields such as {{key}}."


def _advise_on_value(command: str, flag: str, value: str, known: Collection[str]) -> str:
    if flag in ("-o", "--output") and value not in FORMATS:
        if command == "consume":
            return f"-o is the output format. Did you mean {_translate_offsets(value)}?"
        return "-o is the output format. Did you mean --to?" if "--to" in known else ""
    if flag in ("-p", "--partition", "--state") and "," in value:
        is_repeatable = command not in ("produce", "topics create", "topics alter", "topics move")
        repeated = " ".join(f"{flag} {one}" for one in value.split(","))
        return f"Repeat the option: {repeated}." if is_repeatable else ""
    if flag == "-n" and command == "consume" and value.isdecimal():
        return f"-n is a namespace: did you mean --count {value}?"
    if flag == "-H" and ":" in value and "=" not in value:
        return f"Did you mean -H {shlex.quote(value.replace(':', '=', 1))}?"
    if flag in ("-f", "--format") and "%" in value:
        found = re.fullmatch(r"%k([^%]+)%v(\\n)?", value)
        separator = shlex.quote(found[1]) if found else "TEXT"
        return f"For lines with a key and a value, write --key-separator {separator}."
    return ""


def _translate_offsets(text: str) -> str:
    """Translate kcat's `s@TIME` and `e@TIME`, and rpk's `FROM:TO` and `@-1h`."""
    if text == "stored":
        return "--group GROUP"
    if text.startswith("e@"):
        return f"--to {text[1:]}"
    text = re.sub(r"^s@", "@", text).replace("oldest", "start").replace("newest", "end")
    text = re.sub(r"^@-(?=[0-9]+[a-z])", "", text)
    found = re.fullmatch(r"(start|beginning|end|[-@]?[0-9]+[smhdw]?)?(?::(end|[0-9]+))?", text)
    if not found or not text:
        return "--from POSITION"
    start, end = found.groups()
    options = [f"--from {start}"] if start else []
    if end:
        mark = "@" if text.startswith("@") else ""
        options.append("--until-end" if end == "end" else f"--to {mark}{end}")
    return " ".join(options)
