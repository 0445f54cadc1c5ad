"""A typo, or a habit of rpk, kcat or Kafka's tools, is answered with the right words."""

import re

import pytest

from quorate_broker import __main__ as broker
from quorate_broker.cli import foreign_options, parsing, suggestions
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
        ("consume orders -o beginning", "Did you mean --from beginning?"),
        ("consume orders -o s@1769846400000", "Did you mean --from @1769846400000?"),
        ("consume orders -o e@1769846400000", "Did you mean --to @1769846400000?"),
        ("consume orders -o @-1h:end", "Did you mean --from 1h --until-end?"),
        ("consume orders -o 5:9", "Did you mean --from 5 --to 9?"),
        ("topic consume orders -o :end", "Did you mean --until-end?"),
        ("-b localhost -t orders -P -K:", "`quorate produce TOPIC`"),
        ("-b localhost -t orders -P -K:", "did you mean --key-separator?"),
        ("-b localhost -t orders", "`quorate consume TOPIC`"),
        ("-Q -t orders:0:1769846400000", "--from TIME --count 1"),
        ("consume orders -f '%p:%o {%s}'", "--template '{partition}:{offset} {{{value}}}'?"),
        ("consume orders -f %S", "did you mean --template?"),
        ("consume orders --format json", "did you mean --output json?"),
        ("topics list --format=json", "did you mean --output json?"),
        ("topics list -X brokers=a:1", "did you mean --brokers HOST:PORT?"),
        ("topics list -X user=ann -X pass=x", "-X pass, did you mean --password-file FILE?"),
        ("-X security.protocol=SSL topics", "--client-config FILE"),
        ("topics --command-config file", "did you mean --client-config?"),
        ("consume orders --time 1h", "did you mean --from?"),
        ("groups reset billing --time 1h", "did you mean --to?"),
        ("topics trim orders --time 1h", "did you mean --to?"),
        ("topics describe orders --time -1", "For the offset at a time"),
        ("consume orders -p 0,1", "-p 0 -p 1"),
        ("topics trim orders --time -2", "did you mean --to start?"),
        ("groups reset billing --time=-1", "did you mean --to end?"),
        ("consume orders --time 1767225600000", "did you mean --from @1767225600000?"),
        ("consume orders -X isolation.level=read_committed", "Omit -X isolation.level"),
        ("consume orders -X isolation.level=read_uncommitted", "mean --read-uncommitted?"),
        ("groups list --states empty", "did you mean --state?"),
        ("topics list -r 'a.*'", "Write the pattern without -r"),
        ("topics delete -r a", "write --match"),
        ("topics delete 'a*'", "write --match 'a*'"),
        ("topics alter a --delete retention.ms", "did you mean --unset?"),
        ("topics describe a -c", "Omit -c"),
        ("produce a -H b:c", "-H b=c"),
        ("produce a -f '%k %v\\n'", "--key-separator ' '"),
        ("consume -t orders", "Write the topic without -t."),
        ("produce orders -K:", "did you mean --key-separator?"),
        ("topics create orders --partition=3", "did you mean --partitions?"),
    ],
)
def test_a_mistake_gets_a_suggestion(quorate, line: str, advice: str) -> None:
    assert advice in quorate(line, 2)


@pytest.mark.parametrize(
    "line", ["xyzzy", "topics xyzzy", "consume orders --xyzzy", "status --time 1"]
)
def test_nothing_is_suggested_without_a_likeness(quorate, line: str) -> None:
    assert "you mean" not in quorate(line, 2)


@pytest.mark.parametrize("command", ["", "-L", "status", "topics list", "consume orders", "topcis"])
@pytest.mark.parametrize(
    "option",
    ["-X pass=s3cret", "-Xsasl.password=s3cret", "--password=s3cret", "--password s3cret"],
)
def test_a_usage_error_does_not_repeat_a_password(quorate, command: str, option: str) -> None:
    for line in (f"{command} {option}", f"{option} {command}"):
        assert "s3cret" not in quorate(line, 2)


def test_only_commands_and_options_that_exist_are_suggested() -> None:
    for line in set(suggestions.COMMANDS.values()) - {"--help", "--version"}:
        name, rest = parsing.split(line.split())
        assert name in index.COMMANDS | index.FAMILIES
        for flag in re.findall("--[a-z-]+", " ".join(rest)):
            assert any(flag in one.flags for one in index.COMMANDS[name].options), line
    options = [*global_options.GLOBAL, *(x for of in index.COMMANDS.values() for x in of.options)]
    flags = {flag for one in options for flag in one.flags}
    suggested = *suggestions.OPTIONS.values(), *foreign_options.PROPERTIES.values()
    assert {ours.split()[0] for ours in suggested} <= flags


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
