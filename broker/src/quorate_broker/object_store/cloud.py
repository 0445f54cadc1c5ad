"""S3, Google Cloud Storage and Azure Blob Storage, through obstore.

Each object is written with a single request, so a crash leaves no unfinished multipart upload. The
client's own retries are disabled, because `retrying` sets the deadlines for all stores. Credentials
are read again every second, so that they can be rotated without a restart.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import os
import re
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

from obstore import exceptions
from obstore.store import AzureStore, GCSStore, S3Store

from quorate_broker.config.store_location import StoreLocation
from quorate_broker.object_store import client_config, store
from quorate_broker.object_store.store import Piece, StoredObject, StoreError

MAX_FILE_BYTES = 1 << 20
"""The limit for a file with a credential or with CA certificates."""
MAX_MESSAGE_LENGTH = 400
RELOAD_S = 1.0

_Client = S3Store | GCSStore | AzureStore
_CLIENTS: Mapping[str, Any] = {"s3": S3Store, "gs": GCSStore, "az": AzureStore}
_FINAL_STATUS = re.compile(r"status code: (400|401|403|404|405|411|413|416)")


class CloudStore:
    """An `ObjectStore` in a bucket that already exists."""

    def __init__(self, location: StoreLocation) -> None:
        self._location = location
        self._current: tuple[object, _Client] | None = None
        """The client, with the configuration that it was created from."""
        self._reload_at_s = 0.0

    async def put(self, key: str, *pieces: Piece) -> None:
        store.check_size(key, sum(map(len, pieces)))
        async with self._client() as client:
            await client.put_async(store.check_key(key), pieces, use_multipart=False)

    async def get(self, key: str) -> bytes:
        async with self._client(key) as client:
            response = await client.get_async(store.check_key(key))
            store.check_size(key, response.meta["size"])
            return bytes(await response.bytes_async())

    async def get_range(self, key: str, start: int, length: int) -> bytes | memoryview:
        store.check_key(key)
        store.check_size(key, length)
        async with self._client(key) as client:
            try:
                found = await client.get_range_async(key, start=start, length=max(length, 1))
            except exceptions.GenericError:
                # Stores report a range beyond the end as an error, each in its own way.
                if (await client.head_async(key))["size"] > start:
                    raise
                return b""
            return memoryview(found)[:length]

    async def list(self, prefix: str, after: str = "") -> tuple[StoredObject, ...]:
        page = []
        async with self._client() as client:
            async for chunk in client.list(prefix, offset=after or None):
                page += [
                    StoredObject(
                        one["path"], one["size"], round(one["last_modified"].timestamp() * 1000)
                    )
                    for one in chunk
                    if store.is_key(one["path"]) and one["path"] > after
                ]
                if len(page) >= store.PAGE_SIZE:
                    break
        return tuple(page[: store.PAGE_SIZE])

    async def folders(self, prefix: str) -> tuple[str, ...]:
        async with self._client() as client:
            found = (await client.list_with_delimiter_async(prefix))["common_prefixes"]
        return tuple(sorted(one.removeprefix(prefix) for one in found if store.is_key(one)))

    async def delete(self, key: str) -> None:
        with contextlib.suppress(store.ObjectNotFoundError):
            async with self._client(key) as client:
                await client.delete_async(store.check_key(key))

    @contextlib.asynccontextmanager
    async def _client(self, key: str = "") -> AsyncIterator[_Client]:
        """Yield the client, and translate its errors. `key` is an object that may be missing."""
        now_s = asyncio.get_running_loop().time()
        if self._current is not None and now_s < self._reload_at_s:
            client = self._current[1]
        else:
            client = await asyncio.to_thread(self._configure)
            self._reload_at_s = now_s + RELOAD_S
        try:
            yield client
        except (exceptions.BaseError, OSError) as error:
            self._reload_at_s = 0.0
            is_missing = isinstance(error, FileNotFoundError)
            if key and is_missing and not re.search("NoSuchBucket|ContainerNotFound", str(error)):
                raise store.ObjectNotFoundError(key) from None
            text = f"{self._location.url}: {_describe(error)}"
            if is_missing or (_FINAL_STATUS.search(text) and "RequestTimeout" not in text):
                raise StoreError(f"{text}; check the bucket and the credentials") from None
            raise store.StoreUnavailableError(text) from None

    def _configure(self) -> _Client:
        """Return the client, or a new one if the credentials or the CA file have changed."""
        location = self._location
        options: dict[str, object] = {
            "allow_http": location.endpoint.startswith("http://"),
            "timeout": datetime.timedelta(milliseconds=location.timeout_ms),
        }
        try:
            config = client_config.build(location, _read_credentials(location))
            if location.ca_file:
                options["root_certificate"] = _read(Path(location.ca_file))
            if self._current is None or self._current[0] != (config, options):
                client = _CLIENTS[location.scheme](
                    location.bucket,
                    prefix=location.path or None,
                    config=config,
                    client_options=options,
                    retry_config={"max_retries": 0},
                )
                self._current = ((config, options), client)
        except (exceptions.BaseError, OSError, ValueError) as error:
            raise StoreError(f"cannot open {location.url}: {_describe(error)}") from None
        return self._current[1]


def _read_credentials(location: StoreLocation) -> Mapping[str, str]:
    if location.credentials_source != "files":
        return os.environ if location.credentials_source == "environment" else {}
    names = client_config.CREDENTIALS[location.scheme]
    paths = (Path(location.credentials_dir, name) for name in names)
    return {path.name: _read(path) for path in paths if path.exists()}


def _read(path: Path) -> str:
    with path.open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise StoreError(f"{path} is larger than {MAX_FILE_BYTES} bytes")
    return content.decode("utf-8-sig", errors="replace")


def _describe(error: Exception) -> str:
    """Shorten obstore's message to one line. The request's URL and the response's body are left
    out, because they may contain a token."""
    text, _, details = str(error).partition("Debug source:")
    causes = re.findall(r"<Code>(\w+)</Code>", text) or re.findall(
        r'(?<=message: ")[^"]+|InvalidCertificate|failed to lookup address', details
    )
    text = re.sub(r"(?s).*?Error performing \w+ http\S+ in .*? - ", "", text, count=1)
    text = re.sub(r"(?s)<.*|\?\S*", "", text)
    return ": ".join([" ".join(text.split()).rstrip(":"), *causes[:1]])[:MAX_MESSAGE_LENGTH]
