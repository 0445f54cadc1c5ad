"""Parses the arguments of `quorate` according to `grammar`.

The command's name is found first, so that options may appear anywhere, and so that only one
command's parser has to be built.
"""

from __future__ import annotations

import argparse
import functools
import itertools
import sys
from collections.abc import Callable, Sequence
from typing import Any, NoReturn

from quorate_broker.cli import output, usage_errors, values
from quorate_broker.cli.grammar import global_options, index, table
from quorate_broker.cli.version import Version

EXIT_USAGE = 2


class _Parser(usage_errors.Parser):
    advise: Callable[[], list[str]] = list
    """Returns suggestions after an error."""

    def format_help(self) -> str:
        """Only the help needs the terminal's width, for which argparse imports a slow module."""
        self.formatter_class = argparse.RawDescriptionHelpFormatter
        return super().format_help()

    def error(self, message: str) -> NoReturn:
        for_usage = f"Run `{self.prog} --help` for the usage."
        output.note(f"{self.prog}: {message}", *filter(None, self.advise()), for_usage)
        sys.exit(EXIT_USAGE)


def split(words: Sequence[str]) -> tuple[str, list[str]]:
    """Return the name of the command, which may be incomplete or unknown, and the other words."""
    with_value = {flag for one in global_options.GLOBAL if one.metavar for flag in one.flags}
    switches = {"--tls", "-h", "--help"}
    name = ""
    rest: list[str] = []
    for at, word in enumerate(words):
        if name and name not in index.FAMILIES:
            return name, [*rest, *words[at:]]
        is_value = bool(rest) and rest[-1] in with_value
        if is_value or word in switches or {word.partition("=")[0], word[:2]} & with_value:
            rest.append(word)
        elif word.startswith("-"):
            return name, [*rest, *words[at:]]
        else:
            name = f"{name} {word}".strip()
            name = index.ALIASES.get(name, name)
    return name, rest


def subcommands(family: str) -> dict[str, str]:
    """Describe the subcommands of a command such as `topics`, or else the top-level commands."""
    found = {}
    for name, command in index.COMMANDS.items():
        first, _, second = name.partition(" ")
        if not family:
            found[first] = index.FAMILIES.get(first, command.about)
        elif first == family:
            found[second] = command.about
    return found


def parse(words: Sequence[str]) -> tuple[table.Command, argparse.Namespace]:
    """Return the command and its arguments. Exits after --help or a usage error."""
    name, rest = split(words)
    if not name or (name in index.FAMILIES and {"-h", "--help"} & set(rest)):
        overview = _overview(name)
        overview.advise = lambda: _advise_on_command(name, rest)
        overview.parse_args(rest)
        overview.print_help(sys.stderr)
        sys.exit(EXIT_USAGE)
    name = _add_subcommand(name)
    if name not in index.COMMANDS:
        family = name.partition(" ")[0] if name.partition(" ")[0] in index.FAMILIES else ""
        overview = _overview(family)
        overview.advise = lambda: _advise_on_command(name, rest)
        overview.error(f"{name!r} is not a command: use {', '.join(subcommands(family))}")
    command = index.COMMANDS[name]
    about = f"{command.about}\n\nexample:\n  quorate {name} {command.example}"
    parser = make_parser(name, usage(command), about)
    for option in command.options:
        _add(parser.add_argument, option)
    parser.advise = lambda: _advise_on_options(name, rest)
    # Intermixed parsing allows options between positional arguments, but mishandles "--".
    chosen = (parser.parse_args if "--" in rest else parser.parse_intermixed_args)(rest)
    if chosen.template and (chosen.output != "table" or getattr(chosen, "verbose", False)):
        parser.error("--template cannot be combined with -o json, -o csv or --verbose")
    if table.MATCH in command.options:
        _check_selection(parser, command, chosen)
    if name == "consume" and (chosen.namespace or "").isdecimal() and not chosen.cluster:
        parser.error("--namespace requires --cluster")
    return command, chosen


def _add_subcommand(name: str) -> str:
    """Without a subcommand, a command runs its first one."""
    return f"{name} {next(iter(subcommands(name)))}" if name in index.FAMILIES else name


def _check_selection(parser: _Parser, command: table.Command, chosen: argparse.Namespace) -> None:
    (noun,) = (one.flags[0] for one in command.options if one.is_positional)
    names = getattr(chosen, noun)
    if bool(names) == bool(chosen.match):
        parser.error(f"give either the names of the {noun}, or --match with a pattern in quotes")
    if names and getattr(chosen, "state", None):
        parser.error("--state requires --match, such as --match '*'")
    if noun == "topics" and (patterns := [name for name in names if {*name} & {*"*?["}]):
        parser.error(f"{patterns[0]!r} is not a name: for a pattern, write --match {patterns[0]!r}")


def _advise_on_command(name: str, rest: Sequence[str]) -> list[str]:
    from quorate_broker.cli import suggestions

    modes = [word for word in suggestions.COMMANDS if word.startswith("-") and word in rest]
    words = [*name.split(), *_skip_global_options(rest)] if name else modes
    if not (meant := suggestions.find_command(words, index.COMMANDS)):
        return _advise_on_options("", rest)
    advice = [f"Did you mean `quorate {meant}`?"]
    if "--" not in meant:  # otherwise, the suggestion has the options already
        family = split(meant.split())[0]
        others = [word for word in rest if word not in modes[:1]]
        advice += _advise_on_options(_add_subcommand(family), others)
    return advice


def _skip_global_options(words: Sequence[str]) -> list[str]:
    with_value = {flag for one in global_options.GLOBAL if one.metavar for flag in one.flags}
    pairs = itertools.pairwise(["", *words])
    return [word for before, word in pairs if not word.startswith("-") and before not in with_value]


def _advise_on_options(name: str, words: Sequence[str]) -> list[str]:
    from quorate_broker.cli import foreign_options, suggestions

    options = index.COMMANDS[name].options if name in index.COMMANDS else ()
    known = [flag for one in (*options, *global_options.GLOBAL) for flag in one.flags]
    known += ["--help"] if name else ["--help", "--version"]
    arguments = [one.metavar for one in options if one.is_positional]
    advice = []
    for flag, value in foreign_options.list_options(words):
        if sentence := foreign_options.advise(name, flag, value, known):
            advice.append(sentence)
        elif flag not in known:
            advice.append(suggestions.advise_on_option(flag, known, arguments))
    return list(dict.fromkeys(advice))


def usage(command: table.Command) -> str:
    """Return the placeholders of the command's positional arguments."""
    positional = (one for one in command.options if one.is_positional)
    forms = {"": " {}", "?": " [{}]", "*": " [{}...]", "+": " {}..."}
    return "".join(forms[one.more.get("nargs", "")].format(one.metavar) for one in positional)


def make_parser(name: str = "", placeholders: str = "", about: str = "") -> _Parser:
    """Return a parser with the options that all commands have."""
    parser = _Parser(
        f"quorate {name}".strip(),
        usage=f"%(prog)s{placeholders} [OPTIONS]",
        description=about,
        formatter_class=functools.partial(argparse.HelpFormatter, width=80),
        allow_abbrev=False,
    )
    group = parser.add_argument_group("options of all commands")
    for option in global_options.GLOBAL:
        _add(group.add_argument, option)
    parser.set_defaults(**global_options.GLOBAL_DEFAULTS)
    return parser


def _overview(family: str) -> _Parser:
    about = index.FAMILIES.get(family, "Use and manage a Quorate cluster.")
    listed = "\n".join(f"  {name:<16}{text}" for name, text in subcommands(family).items())
    parser = make_parser(family, " COMMAND", f"{about}\n\ncommands:\n{listed}")
    parser.add_argument("--version", action=Version, nargs=0, help="Print the version.")
    return parser


def _add(add: Callable[..., object], option: table.Option) -> None:
    kind: dict[str, Any] = {"action": "store_true"}
    if option.metavar:
        kind = {"metavar": option.metavar, "type": str if option.metavar == "FILE" else values.name}
    add(*option.flags, help=table.describe(option), **(kind | option.more))
