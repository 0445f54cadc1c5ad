"""Maps the absolute locations in a table's metadata to the objects of a store.

pyiceberg's I/O blocks, and the store is asynchronous. So pyiceberg reads and writes only
`MemoryFiles`, and its caller moves their content. Read next: `parquet`, `snapshots`.
"""

from __future__ import annotations

import io
import random
import re
import uuid
from collections.abc import Mapping

from pyiceberg.io import FileIO, InputFile, OutputFile

from quorate_broker.shared.clock import new_uuid
from quorate_broker.shared.config.store_location import StoreLocation
from quorate_broker.shared.object_store.directory import MissingDirectoryError
from quorate_broker.shared.object_store.store import (
    ObjectNotFoundError,
    ObjectStore,
    StoreFullError,
)

_OTHER_SPELLINGS = ((re.compile(r"^(file:)?/+"), "file:///"), (re.compile(r"^s3[an]:"), "s3:"))
REBUILD = "set table.enable=false until the table is gone, and enable it again"
RESTORE_FILE = (
    "check that this is the right store, and put the file back. If it is lost, copy the rows that "
    f"only the table has; then {REBUILD}"
)


class TableError(Exception):
    """A table cannot be used. The message says why and what to do, and quotes no record."""


def explain(error: BaseException) -> str:
    """Return an error's text. The advice in a store's error is about backups, so replace it."""
    match error:
        case MissingDirectoryError():
            return f"the tables' directory {error.root} does not exist: mount it or put it back"
        case StoreFullError():
            return "the tables' store is full: enlarge it"
        case ObjectNotFoundError():
            return f"{error}: {RESTORE_FILE}"
    return str(error)


def to_url(location: StoreLocation) -> str:
    """Return the URL of a store, as Iceberg's readers spell it."""
    if location.scheme == "file":
        url = f"file://{location.path}"
    elif location.scheme == "az":
        url = f"abfss://{location.bucket}@{location.account}.dfs.core.windows.net/{location.path}"
    else:
        url = location.url
    return url.rstrip("/")


def from_url(url: str) -> StoreLocation:
    """Return the store at a URL that `to_url` has made."""
    if found := re.fullmatch(r"abfss://([^@]+)@([^.]+)[^/]*(.*)", url):
        return StoreLocation(url=f"az://{found[1]}{found[3]}", account=found[2])
    return StoreLocation(url=url)


class Files:
    """The files in the store at `url`. A *location* is a file's URL, and a *key* its object."""

    def __init__(self, store: ObjectStore, url: str, source: random.Random) -> None:
        self._source = source
        self.store = store
        self.url = url

    def new_id(self) -> uuid.UUID:
        """Return a part of a file's name that no other writer chooses."""
        return new_uuid(self._source)

    def location(self, key: str) -> str:
        return f"{self.url}/{key}"

    def key(self, location: str) -> str:
        """Return the key of a file's object. Raises TableError if the file is outside the store."""
        for spelling, usual in _OTHER_SPELLINGS:
            location = spelling.sub(usual, location)
        if not location.startswith(f"{self.url}/"):
            raise TableError(f"{location} is outside the store {self.url}: use the table's store")
        return location.removeprefix(f"{self.url}/")

    async def read(self, location: str) -> bytes:
        return await self.store.get(self.key(location))

    async def write(self, location: str, content: bytes | memoryview) -> None:
        await self.store.put(self.key(location), content)


class MemoryFiles(FileIO):
    def __init__(self, contents: Mapping[str, bytes] | None = None) -> None:
        super().__init__()
        self.contents = dict(contents or {})

    def new_input(self, location: str) -> InputFile:
        return _MemoryFile(location, self.contents)

    def new_output(self, location: str) -> OutputFile:
        return _MemoryFile(location, self.contents)

    def delete(self, location: str | InputFile | OutputFile) -> None:
        del self.contents[location if isinstance(location, str) else location.location]


class _MemoryFile(InputFile, OutputFile):
    def __init__(self, location: str, contents: dict[str, bytes]) -> None:
        super().__init__(location)
        self._contents = contents

    def __len__(self) -> int:
        return len(self._contents[self.location])

    def exists(self) -> bool:
        return self.location in self._contents

    def to_input_file(self) -> InputFile:
        return self

    def open(self, seekable: bool = True) -> io.BytesIO:
        return io.BytesIO(self._contents[self.location])

    def create(self, overwrite: bool = False) -> io.BytesIO:
        return _Output(self.location, self._contents)


class _Output(io.BytesIO):
    def __init__(self, location: str, contents: dict[str, bytes]) -> None:
        self._location = location
        self._contents = contents

    def close(self) -> None:
        if not self.closed:
            self._contents[self._location] = self.getvalue()
        super().close()
