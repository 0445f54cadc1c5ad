"""A Protobuf schema, which clients send as text or as a FileDescriptorProto in base64.

A descriptor is printed and compiled again, so both forms pass the same checks. Read next:
`sources`, then `printer`.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Mapping
from typing import Self

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message import DecodeError

from quorate_broker.schemas.model import Decoded, Incompatibility, InvalidSchemaError, Schema
from quorate_broker.schemas.parsed import Roles
from quorate_broker.schemas.protobuf import compatibility, records, sources
from quorate_broker.schemas.protobuf.descriptors import FileSet
from quorate_broker.schemas.protobuf.printer import Printer

_BASE64 = re.compile(r"[A-Za-z0-9+/\r\n]++={0,2}")


class ProtobufSchema:
    def __init__(self, schema: Schema) -> None:
        references: dict[str, str] = {}
        for dependency in schema.dependencies:
            references[dependency.name] = _as_text(dependency.text, references)
        self._files = FileSet(sources.compile_text(_as_text(schema.text, references), references))
        self._records = records.Converter(self._files)

    def validate(self, *, normalize: bool) -> None:
        """Do nothing, because the compiler has already applied all checks."""

    def text(self, *, normalize: bool) -> str:
        return Printer(self._files, normalize=normalize).text()

    def identity(self, *, normalize: bool) -> str:
        return self.text(normalize=normalize)

    def render(self) -> str:
        return base64.b64encode(self._files.root.SerializeToString()).decode()

    def incompatibilities(self, writer: Self, roles: Roles) -> Iterable[Incompatibility]:
        return compatibility.Comparison(self._files, writer._files, roles).run()

    def decode(self, payload: bytes, *, tagged_unions: bool) -> Decoded:
        return self._records.decode(payload)

    def encode(self, document: bytes, *, message: str) -> bytes:
        return self._records.encode(document, message)


def _as_text(text: str, references: Mapping[str, str]) -> str:
    if not _BASE64.fullmatch(text.strip()):
        return text
    try:
        file = FileDescriptorProto.FromString(base64.b64decode(text))
        if not (file.name or file.package or file.message_type or file.enum_type):
            raise ValueError("it is empty")
        file.name = sources.ROOT
        imports = "".join(f'import "{x}";' for x in (*file.dependency, *file.option_dependency))
        imported = sources.compile_text(f'syntax = "proto3"; {imports}', references)[:-1]
        return Printer(FileSet([*imported, file]), normalize=False).text()
    except (DecodeError, ValueError, TypeError, IndexError) as error:
        raise InvalidSchemaError(
            f"the schema is neither Protobuf text nor a descriptor in base64: {error}"
        ) from None
