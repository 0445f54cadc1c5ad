"""Every mistake of a configuration in one run, each with its place, and none that only follows."""

from __future__ import annotations

import codecs
import json
import pathlib
import tomllib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate_broker.shared import config
from quorate_broker.shared.config.compatibility import accepted, kafka_settings
from quorate_broker.shared.config.loading import syntax

GOOD_TOML = """node.id = 2
seeds = ["1@a:33145", "2@b:33146"]
rack = "zone ä"
[log.segment]
bytes = 1048576
[[listeners]]
name = "plain"
host = "127.0.0.1"
port = 9092
authentication = "none"
"""
GOOD_JSON = """{
  "node.id": 2,
  "seeds": ["1@a:33145", "2@b:33146"],
  "rack": "zone ä",
  "log": {"segment": {"bytes": 1048576}},
  "listeners": [
    {"name": "plain", "host": "127.0.0.1", "port": 9092, "authentication": "none"}
  ]
}
"""


def find(folder: pathlib.Path, text: str, *overrides: str, **environ: str) -> list[str]:
    """The report, without the folder."""
    path = folder / "quorate.conf"
    path.write_text(text, encoding="utf-8")
    found = config.find_mistakes(path, environ, overrides)
    return [str(mistake).replace(f"{folder}/", "") for mistake in found]


def test_each_mistake_of_a_toml_file_is_named(tmp_path: pathlib.Path) -> None:
    text = """
num.partition = 3
num.partitions = 0
log.level = "loud"
seeds = [
  "1@a:1",
  "a:1",
  "1@a:2",
]
[log.segment]
bytes = "1GB"
[[listeners]]
name = "p"
port = 0
prot = 1
[[listeners]]
name = "p"
port = 9093
authentication = "none"
"""
    assert find(tmp_path, text, "node.id=1") == [
        "quorate.conf: num.partition: unknown setting; did you mean num.partitions?",
        "quorate.conf: num.partitions: must be from 1 to 10000, not 0",
        "quorate.conf: log.level: must be one of debug, info, warning, error, not 'loud'",
        "quorate.conf: log.segment.bytes: must be an integer, not '1GB' "
        "(allowed: 14 to 2147483647 bytes)",
        "quorate.conf: seeds: each seed must be id@host:port, not 'a:1'",
        "quorate.conf: seeds: id 1 appears twice",
        "quorate.conf: listeners: [0].port must be from 1 to 65535, not 0",
        "quorate.conf: listeners: [0].prot is unknown; did you mean port?",
        "quorate.conf: listeners: [0].protocol is missing; it is one of PLAINTEXT, SSL, "
        "SASL_PLAINTEXT, SASL_SSL",
        "quorate.conf: listeners: name p appears twice",
    ]


def test_each_mistake_of_a_json_file_is_named(tmp_path: pathlib.Path) -> None:
    text = """{
  "node": {
    "id": "2",
    "rol": "broker"
  },
  "auto.create.topics.enable": "yes",
  "num.partitions": null,
  "listeners": [
    {"name": "p", "host": "127.0.0.1", "port": 9092, "authentication": "none"},
    {"name": "q", "port": 9092, "authentication": "sasl"}
  ]
}"""
    assert find(tmp_path, text) == [
        "quorate.conf: node.id: must be an integer, not '2'; write it without quotes "
        "(allowed: 0 to 1000000)",
        "quorate.conf: node.rol: unknown setting; did you mean node.role?",
        "quorate.conf: auto.create.topics.enable: must be true or false, not 'yes'",
        "quorate.conf: num.partitions: must be an integer, not null (allowed: 1 to 10000)",
        "quorate.conf: listeners: [1].authentication must be one of none, not 'sasl'",
        "quorate.conf: listeners: port 9092 appears twice",
    ]


KNOWN = {name: row.default for name, row in config.SETTINGS.items()}
KNOWN |= {name: one.default for name, one in accepted.BY_BROKERS.items()}
KNOWN |= {name: 1 for names in kafka_settings.WITHOUT_EFFECT.values() for name in names.split()}
NESTED = [(outer, inner) for outer in KNOWN for inner in KNOWN if inner.startswith(f"{outer}.")]
"""Pairs of settings of which one's name goes on where the other's ends."""


@pytest.mark.parametrize(("outer", "inner"), NESTED)
class TestNamesThatGoOn:
    @staticmethod
    def value(name: str) -> str:
        return config.dynamic_config.text_of(KNOWN[name])

    def test_quotes_let_a_file_hold_both(
        self, tmp_path: pathlib.Path, outer: str, inner: str
    ) -> None:
        quoted = f'"{inner}" = {self.value(inner)}\n'
        plain = f"{outer} = {self.value(outer)}\n"
        for text in (plain + quoted, quoted + plain, plain.replace(outer, f'"{outer}"') + quoted):
            path = tmp_path / "quorate.toml"
            path.write_text(text + GOOD_TOML)
            tomllib.loads(path.read_text())
            found = config.load(path, {})
            assert {*found.given, *found.without_effect} >= {outer, inner}
        both = {**json.loads(GOOD_JSON), outer: KNOWN[outer], inner: KNOWN[inner]}
        assert find(tmp_path, json.dumps(both)) == []

    def test_without_quotes_the_message_has_the_remedy(
        self, tmp_path: pathlib.Path, outer: str, inner: str
    ) -> None:
        short, long = f"{outer} = {self.value(outer)}\n", f"{inner} = {self.value(inner)}\n"
        rest = inner.removeprefix(f"{outer}.")
        table = f"{short}{GOOD_TOML}[{outer}]\n{rest} = {self.value(inner)}\n"
        for text, place in (
            (short + long + GOOD_TOML, f"quorate.conf:2: '{inner} = "),
            (long + short + GOOD_TOML, f"quorate.conf:2: '{outer} = "),
            (table, f"quorate.conf:12: '[{outer}]'"),
        ):
            (found,) = find(tmp_path, text)
            assert found.startswith(place)
            assert "if it begins or continues another name, quote it" in found


@pytest.mark.parametrize(
    ("text", "start", "step"),
    [
        ("node.id = 1\nlog.level = info\nrack = x", ":2: 'log.level = info'", "straight quotes"),
        ("rack = “a”", ":1: 'rack = “a”'", "straight quotes"),
        ("node.id\xa0= 1", r":1: 'node.id\xa0= 1'", "ordinary spaces"),
        (r'data.dir = "C:\quorate"', ":1: 'data.dir = ", "double each \\"),
        ("listeners=PLAINTEXT://:9092", ":1: 'listeners=PLAINTEXT://:9092'", "NAME = VALUE"),
        ('seeds = ["1@a:1"\nrack = "a"', ":2: 'rack = ", "close the list"),
        ('seeds = ["1@a:1",', ": is not valid TOML", "close each string and each list"),
        ("node:\n  id: 1\n", ":1: 'node:'", "looks like YAML"),
        ('{\n"node.id": 1\n"rack": "a"}', """:3: '"rack": "a"}' is not valid JSON""", "commas"),
        ('{\n// mine\n"node.id": 1}', ":2: '// …' is not valid JSON", "remove comments"),
        ("a" + ".a" * 40 + " = 1", ": is nested more than 32 levels", "full name"),
        pytest.param('{"a":' + "[" * 100_000, ": is nested more than", "full name", id="deep"),
        pytest.param("node.id = " + "1" * 5_000, ": has a number with", "correct", id="long"),
    ],
)
def test_the_first_syntax_error_is_quoted_with_what_to_do(
    tmp_path: pathlib.Path, text: str, start: str, step: str
) -> None:
    (found,) = find(tmp_path, text)
    assert found.startswith(f"quorate.conf{start}")
    assert step in found


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("basic.auth.user.info=ann:hunter2", "'basic.auth.user.info=…:…'"),
        ("ssl.keystore.key=-----BEGIN hunter2", "'ssl.keystore.key=… …'"),
        ("restore.store.url=s3://id:hunter2/x@bucket", "'restore.store.url=…:…:…'"),
        ("admin:hunter2", "'admin:…'"),
        ("hunter2", "'…'"),
        ('{"ssl.key.password":\nhunter2}', "'…}'"),
        ('{"node.id": 1, "token": hunter2}', """'{"node.id": …, "…": …}'"""),
    ],
)
def test_a_syntax_error_shows_no_value_that_may_be_a_secret(
    tmp_path: pathlib.Path, text: str, shown: str
) -> None:
    (found,) = find(tmp_path, text)
    assert f"{shown} is not valid" in found
    assert "hunter2" not in found


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('rack = "b"\n' + GOOD_TOML, "set each name only once"),
        ('"node.id" = 2\n' + GOOD_TOML, "node.id: appears twice"),
        ('"num.io.threads" = 1\nnum.io.threads = 2\n' + GOOD_TOML, "threads: appears twice"),
        (GOOD_JSON.replace("{", '{"rack": "b",', 1), "rack: appears twice"),
        (GOOD_JSON.replace("{", '{"node": {"id": 2},', 1), "node.id: appears twice"),
        (GOOD_JSON.replace('"port"', '"port": 1, "port"'), "port: appears twice"),
        (
            GOOD_TOML + 'ssl.client.auth = "none"\n"ssl.client.auth" = "required"',
            "[0].ssl.client.auth appears twice",
        ),
    ],
)
def test_a_name_that_appears_twice_is_refused(
    tmp_path: pathlib.Path, text: str, message: str
) -> None:
    assert message in find(tmp_path, text)[0]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", {"node.id", "listeners"}),
        ("node.idd = 1", {"node.idd", "listeners"}),
        ("listenrs = 1\nnode.id = 1", {"listenrs"}),
        ('node.id = 1\n[listeners]\nname = "p"\nport = 1\n', {"listeners"}),
        ('node.id = "x"', {"node.id", "listeners"}),
        ('node.role = "king"', {"node.role"}),
        ("raft.election.timeout.ms = 0\n" + GOOD_TOML, {"raft.election.timeout.ms"}),
        ("admin.port = 0\nproxy.port = 9644\n" + GOOD_TOML, {"admin.port"}),
        ("node.id = 1\n[[listeners]]\n", {"listeners"}),
        ("[[", {""}),
    ],
)
def test_consequences_of_a_reported_error_are_omitted(
    tmp_path: pathlib.Path, text: str, expected: set[str]
) -> None:
    path = tmp_path / "quorate.toml"
    path.write_text(text)
    assert {mistake.setting for mistake in config.find_mistakes(path, {})} == expected


def test_the_environment_and_the_command_line_are_in_the_same_report(
    tmp_path: pathlib.Path,
) -> None:
    found = find(
        tmp_path,
        GOOD_TOML + "prot = 1\n",
        "admin.port=x",
        "rack",
        QUORATE_NUM_PARTITIONS="0",
        QUORATE_RACKK="a",
        QUORATE_SEEDS="1@a:1,b,c",
    )
    assert found == [
        "quorate.conf: listeners: [0].prot is unknown; did you mean port?",
        "QUORATE_NUM_PARTITIONS: num.partitions: must be from 1 to 10000, not 0",
        "QUORATE_RACKK: unknown variable; did you mean QUORATE_RACK?",
        "QUORATE_SEEDS: seeds: each seed must be id@host:port, not 'b'",
        "QUORATE_SEEDS: seeds: each seed must be id@host:port, not 'c'",
        "--set: admin.port: must be an integer, not 'x' (allowed: 1 to 65535)",
        "--set: rack: needs a value: --set KEY=VALUE",
    ]


@pytest.mark.parametrize(
    ("key", "meant"),
    [
        ("broker.id", "node.id"),
        ("log.dirs", "data.dir"),
        ("Num.Partitions", "num.partitions"),
        ("num_partitions", "num.partitions"),
        ("retention.ms", "log.retention.ms"),
        ("kafka_connections_max", "max.connections"),
    ],
)
def test_an_unknown_name_gets_a_suggestion(tmp_path: pathlib.Path, key: str, meant: str) -> None:
    (found,) = find(tmp_path, f"{key} = 1\n{GOOD_TOML.replace('node.id = 2', '')}", "node.id=2")
    assert found == f"quorate.conf: {key}: unknown setting; did you mean {meant}?"


@pytest.mark.parametrize("good", [GOOD_TOML, GOOD_JSON], ids=["toml", "json"])
@pytest.mark.parametrize(
    ("mark", "encoding"),
    [
        (codecs.BOM_UTF8, "utf-8"),
        (codecs.BOM_UTF16_LE, "utf-16-le"),
        (codecs.BOM_UTF16_BE, "utf-16-be"),
        (codecs.BOM_UTF32_LE, "utf-32-le"),
        (b"", "utf-16-le"),
        (b"", "utf-16-be"),
    ],
)
def test_a_file_is_read_as_editors_and_shells_save_it(
    tmp_path: pathlib.Path, good: str, mark: bytes, encoding: str
) -> None:
    clean = tmp_path / "clean"
    clean.write_text(good, encoding="utf-8")
    saved = tmp_path / "QUORATE.CONF"
    saved.write_bytes(mark + good.replace("\n", "\r\n").encode(encoding))
    expected = config.load(clean, {})
    assert (expected.rack, expected.log_segment_bytes) == ("zone ä", 1 << 20)
    assert config.load(saved, {}) == expected


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("Quorate.TOML", GOOD_TOML.replace('33146"]', '33146",]')),
        ("Quorate.TOML", GOOD_TOML.replace(" = ", "\t=\t")),
        ("Quorate.JSON", GOOD_JSON.replace("  ", "\t")),
    ],
)
def test_tabs_and_a_trailing_comma_in_a_toml_list_are_accepted(
    tmp_path: pathlib.Path, name: str, text: str
) -> None:
    path = tmp_path / name
    path.write_text(text, encoding="utf-8")
    assert config.load(path, {}).seeds[1].host == "b"


@pytest.mark.parametrize(
    ("text", "start"), [("\n", "is empty"), ("[1]", "must be one JSON object")]
)
def test_a_json_file_needs_an_object(tmp_path: pathlib.Path, text: str, start: str) -> None:
    path = tmp_path / "quorate.json"
    path.write_text(text)
    (found,) = config.find_mistakes(path, {})
    assert found.text.startswith(start)


def test_a_file_in_another_encoding_is_named_with_line_and_byte(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "old.toml"
    path.write_bytes(GOOD_TOML.encode("latin-1"))
    (found,) = config.find_mistakes(path, {})
    assert str(found) == f"{path}:3: byte 0xe4 is not utf-8; save it as UTF-8"


@given(st.text(alphabet="ab.=[]{}\"',\n #:1\\"), st.booleans())
def test_any_text_is_a_table_or_a_syntax_error(text: str, is_json: bool) -> None:
    try:
        table = syntax.parse(text, is_json=is_json)
    except syntax.InvalidSyntaxError as error:
        is_in_text = error.line <= text.count("\n") + 1
        assert is_in_text
    else:
        assert table == (json.loads(text, strict=False) if is_json else tomllib.loads(text))
