"""Calls Protobuf's compiler in this process, on files that exist only in memory.

The compiler gets a mapping from each import name to one anonymous file, and no directory.
"""

from __future__ import annotations

import contextlib
import os
import re
import tempfile
from collections.abc import Iterator, Mapping
from typing import IO

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from grpc_tools import _protoc_compiler

from quorate_broker.schemas.model import InvalidSchemaError

REPORTED_ERRORS = 3
_STANDARD_ERROR = 2
_ERROR_LINE = re.compile(r"^(?!WARNING:)([^:\n]+):(?:(\d+):\d+:)? (?!warning)(.*)", re.M)


def run(texts: Mapping[str, str], root: str) -> list[FileDescriptorProto]:
    """Compile the file `root`. Each file in the result comes after its imports."""
    with contextlib.ExitStack() as stack:
        inputs = {name: stack.enter_context(_anonymous_file(text)) for name, text in texts.items()}
        output, log = (stack.enter_context(_anonymous_file("")) for _ in range(2))
        arguments = ["protoc", "--include_imports", "--retain_options", f"-o{_path(output)}"]
        arguments += [f"--proto_path={name}={_path(file)}" for name, file in inputs.items()]
        with _standard_error_to(log):
            code = _protoc_compiler.run_main(
                [x.encode() for x in (*arguments, _path(inputs[root]))]
            )
        log.seek(0)
        output.seek(0)
        if code:
            names = {_path(file): name for name, file in inputs.items()}
            raise _error(log.read(1 << 20).decode(errors="replace"), names, root)
        return list(FileDescriptorSet.FromString(output.read()).file)


def _error(log: str, names: Mapping[str, str], root: str) -> InvalidSchemaError:
    errors = []
    for file, line, text in _ERROR_LINE.findall(log):
        name = names.get(file, file)
        place = f"{'' if name == root else name} {f'line {line}' if line else ''}".strip()
        errors.append(f"{place}: {text}" if place else text)
    reasons = " ".join(errors[:REPORTED_ERRORS]) or log
    return InvalidSchemaError(f"the Protobuf schema is invalid: {reasons}")


def _path(file: IO[bytes]) -> str:
    return f"/dev/fd/{file.fileno()}"


@contextlib.contextmanager
def _anonymous_file(text: str) -> Iterator[IO[bytes]]:
    in_memory = hasattr(os, "memfd_create")  # needs no writable directory
    with open(os.memfd_create("proto"), "w+b") if in_memory else tempfile.TemporaryFile() as file:
        file.write(text.encode())
        file.flush()
        file.seek(0)
        yield file


@contextlib.contextmanager
def _standard_error_to(file: IO[bytes]) -> Iterator[None]:
    original = os.dup(_STANDARD_ERROR)
    try:
        os.dup2(file.fileno(), _STANDARD_ERROR)
        yield
    finally:
        os.dup2(original, _STANDARD_ERROR)
        os.close(original)
