"""A typo, or a habit of rpk, kcat or Kafka's tools, is answered with the right words."""

import re

import pytest

from quorate_broker import __main__ as broker
from quorate_broker.cli import parsing, suggestions
from quorate_broker.cli.grammar import global_options, index


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("topcis", "`quorate topics`"),
        ("topic descibe orders", "`quorate topics describe`"),
        ("topic ls", "`quorate topics list`"),
        ("list topics", "`quorate topics list`"),
        ("create topic orders", "`quorate topics create`"),
        ("topic consume orders", "`quorate consume`"),
        ("topic add-partitions orders --num 2", "`quorate topics alter TOPIC --partitions"),
        ("group seek billing --to start", "`quorate groups reset`"),
        ("group offset-delete billing", "`quorate groups delete-offsets`"),
        ("cluster health", "`quorate status`"),
        ("-b localhost cluster partitions move orders", "`quorate topics move`"),
        ("-b localhost -C -t orders", "`quorate consume TOPIC`"),
        ("--bootstrap-server localhost topics", "did you mean --brokers?"),
        ("consume orders --untill-end", "did you mean --until-end?"),
        ("consume orders --from-beginning", "did you mean --from?"),
        ("consume orders -c5", "did you mean --count?"),
        ("consume orders -n 5", "did you mean --count 5?"),
        ("consume orders -o beginning", "Did you mean --from?"),
        ("consume orders -f %s", "did you mean --template?"),
        ("consume -t orders", "Write the topic without -t."),
        ("produce orders -K:", "did you mean --key-separator?"),
        ("topics create orders --partition=3", "did you mean --partitions?"),
    ],
)
def test_a_mistake_gets_a_suggestion(quorate, line: str, advice: str) -> None:
    assert advice in quorate(line, 2)


@pytest.mark.parametrize("line", ["xyzzy", "topics xyzzy", "consume orders --xyzzy"])
def test_nothing_is_suggested_without_a_likeness(quorate, line: str) -> None:
    assert "you mean" not in quorate(line, 2)


def test_only_commands_and_options_that_exist_are_suggested() -> None:
    for line in set(suggestions.COMMANDS.values()) - {"--help", "--version"}:
        name, rest = parsing.split(line.split())
        assert name in index.COMMANDS | index.FAMILIES
        for flag in re.findall("--[a-z-]+", " ".join(rest)):
            assert any(flag in one.flags for one in index.COMMANDS[name].options), line
    options = [*global_options.GLOBAL, *(x for of in index.COMMANDS.values() for x in of.options)]
    flags = {flag for one in options for flag in one.flags}
    assert {ours.split()[0] for ours in suggestions.OPTIONS.values()} <= flags


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("inspcet", "`quorate-broker inspect`"),
        ("topics undelte a", "`quorate topics undelete`"),
        ("topics list", "`quorate topics list`"),
        ("topics", "`quorate topics --help`"),
        ("topics --help", "`quorate topics --help`"),
        ("dev --nodse 1", "did you mean --nodes?"),
    ],
)
def test_the_brokers_command_also_makes_suggestions(capsys, line: str, advice: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        broker._parser().parse_args(line.split())
    assert advice in capsys.readouterr().err
