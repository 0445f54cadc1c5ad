"""The command lines that the previous release shows to its users are still valid.

A line in a block of shell commands is parsed whole. Running text and the product's messages leave
out arguments or have placeholders, so only the names of their commands and options are checked.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import pytest
import typer

from quorate_broker import __main__ as node_commands
from quorate_broker.cli import local_broker, parsing
from quorate_broker.cli.grammar import index
from quorate_operator.cli.app import APP
from quorate_testkit.broker import repository

PLACES = ("README.md", "docs", "examples", "charts", "broker/src", "operator/src")
PROGRAM = r"(?:kubectl[ -]quorate|quorate-broker|quorate)"
BLOCK = re.compile(r"^ *```bash\n(.*?)```", re.MULTILINE | re.DOTALL)
WHOLE_LINE = re.compile(rf"(?:^|\| |\$\(|&& ) *(?:\S*/bin/)?({PROGRAM} .*)", re.MULTILINE)
MENTION = re.compile(rf"`({PROGRAM} [a-z-][^`\"]*)`|(kubectl quorate [a-z][a-z-]+)")
SHELL_OPERATORS = {"|", "||", "&", "&&", ";", "<", ">", ">>", "<<", ")"}
PLUGIN = typer.main.get_command(APP)


@pytest.fixture(scope="module")
def texts(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    folder = tmp_path_factory.mktemp("previous")
    commit = repository.PREVIOUS_RELEASE.commit
    return [text for one in PLACES for text in repository.read_files(commit, one, folder).values()]


def split(line: str) -> Iterator[str]:
    """Yield the program and its arguments, up to the first operator of the shell."""
    lexer = shlex.shlex(line.replace("kubectl quorate", "kubectl-quorate"), None, True, True)
    lexer.whitespace_split = True
    for word in lexer:
        if word in SHELL_OPERATORS:
            return
        yield word


def parse(program: str, *words: str) -> None:
    """Raises SystemExit or an error of typer if the line is invalid."""
    if program == "quorate":
        parsing.parse(words)
    elif program == "quorate-broker" and local_broker.is_passed_on(words):
        local_broker.parse(words)
    elif program == "quorate-broker":
        node_commands._parser().parse_args(words)
    else:
        PLUGIN.commands[words[0]].make_context(words[0], list(words[1:]))


def test_each_line_of_a_block_is_parsed(texts: list[str]) -> None:
    blocks = [block.replace("\\\n", " ") for text in texts for block in BLOCK.findall(text)]
    lines = {tuple(split(line)) for block in blocks for line in WHOLE_LINE.findall(block)}
    assert len(lines) > 100
    assert ("quorate-broker", "recover", "--lost", "2,3") in lines
    invalid = []
    for line in sorted(lines):
        try:
            parse(*line)
        except SystemExit as ended:
            if ended.code:
                invalid.append(line)
    assert invalid == []


def read_help(capsys: pytest.CaptureFixture[str], program: str, *words: str) -> str:
    """Return the help of the command that the words begin with, or "" if there is none."""
    if program == "kubectl-quorate":
        command = PLUGIN if words[0].startswith("-") else PLUGIN.commands.get(words[0])
        flags = [flag for one in command.params for flag in one.opts] if command else []
        passed_on = (
            read_help(capsys, "quorate", "retired", *words[2:3]) if "retired" in words else ""
        )
        return " ".join([*flags, "--help", passed_on]) if command else ""
    if program == "quorate":
        name, rest = parsing.split(words)
        default = list(parsing.subcommands(name))[:1] if name in index.FAMILIES and rest else []
        names = [*name.split(), *default]
    else:
        names = [word for word in words[:2] if re.fullmatch("[a-z][a-z-]+", word)]
        if names == ["topics"]:  # the text means the commands of this family
            names.append("deleted")
    with pytest.raises(SystemExit) as ended:
        parse(program, *names, "--help")
    printed = capsys.readouterr().out
    return "" if ended.value.code else printed


def test_each_mentioned_command_and_option_exists(
    texts: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    mentions = {"".join(found) for text in texts for found in MENTION.findall(text)}
    assert len(mentions) > 200
    unknown = []
    for mention in sorted(mentions):
        program, *words = mention.replace("kubectl quorate", "kubectl-quorate").split()
        known = set(re.findall(r"--[a-z-]+", read_help(capsys, program, *words)))
        if not {"--help", *re.findall(r"(?<!\S)--[a-z-]+", mention)} <= known:
            unknown.append(mention)
    assert not unknown, "\n".join(unknown)
