"""Collects the files that a Protobuf text imports, and compiles them.

Confluent's Java serializer writes two things that protoc rejects. It uses the options of
confluent/meta.proto without importing that file, and it declares the entry type of a map as a
nested message with `option map_entry = true`.

The position of such an entry type matters, because records identify a nested message by its index.
A declared entry type keeps its position. The entry types of `map<…>` fields come last, so that the
indexes count only the messages that the text shows.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto

from quorate_broker.schemas.json_text import BYTE_ORDER_MARK
from quorate_broker.schemas.model import InvalidSchemaError
from quorate_broker.schemas.protobuf import built_in, descriptors, protoc

ROOT = "default"
"""The file name in the descriptors that Confluent's registry returns."""
MAX_NESTING = 31
"""The maximum nesting depth of messages in protoc. Here it also applies to option values."""
_STRING = r"""(?:"(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?)"""
_COMMENT = re.compile(rf"({_STRING})|//[^\n]*|/\*(?s:.*?)\*/|(/\*(?s:.*))")
_IMPORT = re.compile(rf"{_STRING}|\bimport\b\s*+\w*+\s*+((?:{_STRING}\s*+)++)")
_MAP_ENTRY = re.compile(rf"({_STRING})|\boption\s++map_entry\s*+=\s*+true")
_CONFLUENT_OPTION = re.compile(r"\(\s*\.?confluent\.\w+_meta\s*\)")
_IMPORT_NAME = re.compile(r"""[^:="'\\\x00-\x1f]+""")
_ENTRY_MARK = descriptors.MAX_FIELD_NUMBER - 1
"""While protoc runs, this reserved number replaces `option map_entry = true`."""


def compile_text(text: str, references: Mapping[str, str]) -> list[FileDescriptorProto]:
    """Return the descriptors of all imports, followed by that of the text."""
    standard = {name: x for name, x in built_in.files().items() if "/protobuf/" in name}
    available = {**built_in.files(), **references, **standard}
    texts = {ROOT: _prepare(text)}
    pending = _imports(texts[ROOT])
    for name in pending:
        if not _IMPORT_NAME.fullmatch(name):
            raise InvalidSchemaError(f'the import "{name}" must be a relative path without : or =')
        if name not in available:
            raise InvalidSchemaError(
                f'the import "{name}" is not among the references; '
                "register that file, and add a reference with this name"
            )
        if name not in texts:
            texts[name] = _prepare(available[name])
            pending += _imports(texts[name])
    files = protoc.run(texts, ROOT)
    for file in files:
        for _, message in descriptors.messages(file):
            _restore_map_entries(message)
    return files


def _imports(text: str) -> list[str]:
    return [literal.strip()[1:-1] for literal in _IMPORT.findall(text) if literal]


def _prepare(text: str) -> str:
    """Adapt the text to protoc, without changing its line numbers."""
    text = text.removeprefix(BYTE_ORDER_MARK)
    text = _COMMENT.sub(lambda one: one[1] or one[2] or " " + "\n" * one[0].count("\n"), text)
    code = re.sub(_STRING, "", text)
    steps = (1 if bracket in "{<" else -1 for bracket in re.findall("[{}<>]", code))
    if max(itertools.accumulate(steps), default=0) > MAX_NESTING:
        raise InvalidSchemaError(f"the schema is nested more than {MAX_NESTING} levels deep")
    if _CONFLUENT_OPTION.search(code) and built_in.META not in _imports(text):
        text += f'\nimport "{built_in.META}";'
    return _MAP_ENTRY.sub(lambda one: one[1] or f"reserved {_ENTRY_MARK}", text)


def _restore_map_entries(message: DescriptorProto) -> None:
    descriptors.move_map_entries_last(message)
    for nested in message.nested_type:
        is_marked = [one.start for one in nested.reserved_range] == [_ENTRY_MARK]
        if is_marked and [field.name for field in nested.field] == ["key", "value"]:
            nested.ClearField("reserved_range")
            nested.options.map_entry = True
            nested.ClearField("oneof_decl")
            for field in nested.field:  # the serializer can mark them as optional
                field.ClearField("oneof_index")
                field.ClearField("proto3_optional")
