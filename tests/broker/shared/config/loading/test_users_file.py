"""The file with the first users is read as people save it, completely or not at all."""

from __future__ import annotations

import pathlib

import pytest

from quorate_broker.runtime.security.users import read_file

CLEAN = "admin:a long:one\napp:pä#ss\n"


@pytest.mark.parametrize(
    "content",
    [
        CLEAN.encode(),
        CLEAN.rstrip().encode(),
        CLEAN.encode("utf-8-sig"),
        CLEAN.encode("utf-16"),
        CLEAN.encode("utf-16-le"),
        CLEAN.replace("\n", "\r\n").encode(),
        CLEAN.replace("\n", "\r").encode(),
        CLEAN.replace("\n", " \t\n\n  ").encode(),
        CLEAN.replace("admin:", "admin : ").encode(),
        CLEAN.replace("app", "\ufeffapp").encode(),
        f"# name:password\n  #old:one\n; a:b\n// c:d\n{CLEAN}# the end".encode(),
        (CLEAN * 2).encode(),
    ],
)
def test_every_way_to_save_it_gives_the_same_users(tmp_path: pathlib.Path, content: bytes) -> None:
    (tmp_path / "users").write_bytes(content)
    found = [(one.name, one.password) for one in read_file(tmp_path / "users")]
    assert found == [("admin", "a long:one"), ("app", "pä#ss")]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (b"hunter2", "line 2 is not name:password"),
        (b"bob=hunter2", "line 2 is not name:password"),
        (b":hunter2", "line 2 is not name:password"),
        (b"bob: ", "line 2 is not name:password"),
        (b"Name:Password", "line 2 is a heading"),
        (b"bob:hunter2 # for the shop", "line 2 has a # after a space"),
        (b"ann:hunter2", "lines 1 and 2 have the same user"),
        (b"bob:hunter2\xe4", "line 2: .* save it as UTF-8"),
        ("b\u200bob:hunter2".encode(), "line 2: the name must"),
        (b"b" * 257 + b":hunter2", "line 2: the name must"),
        ("bob:hunter2\u00a0x".encode(), "line 2: The password has characters"),
        (b"group a = ann, hunter2", "line 2 has a member who is not a user"),
        (b"group a = b:hunter2", "line 2 could be a group or a user"),
        (b"group * = ann", "the user in line 1: a group's name"),
        (b"#" * 70_000, "more than 65536 characters"),
    ],
    ids=lambda value: repr(value[:24]),
)
def test_one_invalid_line_refuses_the_whole_file(
    tmp_path: pathlib.Path, line: bytes, message: str
) -> None:
    (tmp_path / "users").write_bytes(b"ann:secret\n" + line)
    with pytest.raises(ValueError, match=message) as refused:
        read_file(tmp_path / "users")
    assert "hunter2" not in str(refused.value)


def test_a_file_without_users_is_refused(tmp_path: pathlib.Path) -> None:
    with pytest.raises(ValueError, match="No such file"):
        read_file(tmp_path / "users")
    (tmp_path / "users").write_text("# name:password\n")
    with pytest.raises(ValueError, match="no users"):
        read_file(tmp_path / "users")


def test_a_user_can_be_in_several_groups(tmp_path: pathlib.Path) -> None:
    (tmp_path / "users").write_text("group b = ann, bob\nann:1\nbob:2\neve:3\ngroup a team=ann")
    assert [one.groups for one in read_file(tmp_path / "users")] == [("a team", "b"), ("b",), ()]
