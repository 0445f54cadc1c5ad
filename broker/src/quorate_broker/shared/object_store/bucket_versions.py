"""Lists and deletes what a bucket keeps of deleted and replaced objects, which obstore cannot do.

    S3                     noncurrent versions, through Amazon's library
    Google Cloud Storage   noncurrent generations, and soft-deleted objects
    Azure                  previous versions, snapshots, and soft-deleted blobs

Only an answer of the expected type counts, because a server that lacks a feature may ignore its
parameters. All functions block, and raise StoreError. Read next: `cloud`.
"""

from __future__ import annotations

import base64
import contextlib
import email.utils
import functools
import hmac
import http.client
import importlib.util
import json
import logging
import os
import ssl
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Protocol
from xml.etree import ElementTree

import msgspec

from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.config.store_location import StoreLocation
from quorate_broker.shared.object_store import client_config, store
from quorate_broker.shared.object_store.store import (
    NoVersionListError,
    OldVersion,
    StoreError,
    StoreUnavailableError,
    VersionPage,
)

MAX_RESPONSE_BYTES = 16 << 20
_TOKEN_S = 600
_GOOGLE = "https://storage.googleapis.com"
_AZURE_VERSION = "2021-08-06"


class Versions(Protocol):
    def list_page(self, after: str) -> VersionPage: ...

    def delete(self, old: OldVersion) -> None: ...


def connect(location: StoreLocation, config: Mapping[str, str]) -> Versions:
    """`config` is the result of `client_config.build`."""
    return _connect_once(location, frozenset(config.items()))


@functools.lru_cache(maxsize=1)
def _connect_once(location: StoreLocation, items: frozenset[tuple[str, str]]) -> Versions:
    """Each search opens the store anew. A client of Amazon's library has so many reference cycles
    that one for each search would soon cost a full garbage collection."""
    config = dict(items)
    if location.scheme == "s3":
        return _S3(location, config)
    if location.credentials_source == "workload-identity":
        raise NoVersionListError(f"Quorate can ask {location.url} for old versions only with a key")
    return _Google(location, config) if location.scheme == "gs" else _Azure(location, config)


class _RefusedError(StoreError):
    """The store has answered with an error that a repetition would not change."""

    def __init__(self, message: str, status: int, body: bytes = b"") -> None:
        super().__init__(message)
        self.status = status
        self.body = body


def _to_error(message: str, status: int, body: bytes = b"") -> StoreError:
    is_temporary = status == 429 or (status >= 500 and status != 501)
    return StoreUnavailableError(message) if is_temporary else _RefusedError(message, status, body)


class _Bucket:
    """What the three clients have in common."""

    def __init__(self, location: StoreLocation) -> None:
        self._location = location
        self._prefix = f"{location.path}/" if location.path else ""
        proxy = client_config.connection_options(location, os.environ).get("proxy_url")
        self._proxies = dict.fromkeys(("http", "https"), str(proxy)) if proxy else None

    def _to_page(self, named: Iterable[OldVersion], after: str) -> VersionPage:
        """The keys of `named` begin with the store's prefix."""
        below = (one for one in named if one.key.startswith(self._prefix))
        found = [
            OldVersion(one.key.removeprefix(self._prefix), one.version, one.size, one.hold)
            for one in below
        ]
        return VersionPage(tuple(one for one in found if store.is_key(one.key)), after)

    def _unexpected(self, body: bytes = b"") -> StoreError:
        return _RefusedError(f"{self._location.url} does not answer with old versions", 200, body)

    def _send(self, method: str, url: str, headers: Mapping[str, str]) -> bytes:
        """An error omits the URL, which may contain a token."""
        location = self._location
        request = urllib.request.Request(url, method=method)
        for name, value in headers.items():
            request.add_unredirected_header(name, value)
        try:
            context = ssl.create_default_context(cafile=location.ca_file or None)
            opener = urllib.request.build_opener(
                urllib.request.ProxyHandler(self._proxies),
                urllib.request.HTTPSHandler(context=context),
            )
            with opener.open(request, timeout=location.timeout_ms / 1000) as response:
                body: bytes = response.read(MAX_RESPONSE_BYTES)
                return body
        except urllib.error.HTTPError as error:
            with error:
                if (method, error.code) == ("DELETE", 404):
                    return b""
                message = f"{location.url} answers with the status {error.code}"
                raise _to_error(message, error.code, error.read(MAX_RESPONSE_BYTES)) from None
        except (OSError, http.client.HTTPException) as error:
            raise StoreUnavailableError(f"cannot reach {location.url}: {error}") from None


class _S3(_Bucket):
    def __init__(self, location: StoreLocation, config: Mapping[str, str]) -> None:
        super().__init__(location)
        if importlib.util.find_spec("botocore") is None:
            raise StoreError(
                "old versions in S3 need Amazon's library: install quorate-broker[aws]"
            )
        logging.getLogger("botocore").propagate = False  # it logs keys and signatures
        from botocore import session
        from botocore.config import Config

        timeout_s = location.timeout_ms / 1000
        options = Config(
            s3={"addressing_style": "path"},
            retries={"total_max_attempts": 1},
            connect_timeout=timeout_s,
            read_timeout=timeout_s,
            proxies=self._proxies,
        )
        with self._translated("open the bucket", ""):
            self._client = session.Session().create_client(
                "s3",
                region_name=config["region"],
                endpoint_url=location.endpoint or None,
                verify=location.ca_file or True,
                aws_access_key_id=config.get("access_key_id"),
                aws_secret_access_key=config.get("secret_access_key"),
                aws_session_token=config.get("session_token"),
                config=options,
            )
        for operation, root in (
            ("ListObjectVersions", b"<ListVersionsResult"),
            ("GetBucketVersioning", b"<VersioningConfiguration"),
        ):
            self._client.meta.events.register(f"after-call.s3.{operation}", self._expect(root))

    def _expect(self, root: bytes) -> Any:
        def check(http_response: Any, **_: object) -> None:
            if http_response.status_code == 200 and root not in http_response.content:
                raise self._unexpected(http_response.content)

        return check

    @contextlib.contextmanager
    def _translated(self, action: str, advice: str) -> Iterator[None]:
        from botocore import exceptions, parsers

        failed = f"cannot {action} in {self._location.url}"
        try:
            yield
        except exceptions.ClientError as error:
            code = str(error.response.get("Error", {}).get("Code"))[:100]
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            raise _to_error(f"{failed}, which answers with {code}{advice}", status) from None
        except (exceptions.ConnectionError, exceptions.HTTPClientError) as error:
            raise StoreUnavailableError(f"{failed}: {type(error).__name__}") from None
        except (exceptions.BotoCoreError, parsers.ResponseParserError, ValueError) as error:
            raise _RefusedError(f"{failed}: {type(error).__name__}", 0) from None

    def list_page(self, after: str) -> VersionPage:
        markers = json.loads(after or "{}")
        try:
            with self._translated("list old versions", ": allow s3:ListBucketVersions"):
                page = self._client.list_object_versions(
                    Bucket=self._location.bucket, Prefix=self._prefix, **markers
                )
        except _RefusedError as error:
            if not after and self._was_never_versioned():
                return VersionPage(())
            # A server without this call says so, or takes it for a listing of the objects.
            if not after and (error.status == 501 or b"<ListBucketResult" in error.body):
                raise NoVersionListError(str(error)) from None
            raise
        markers = {name: page.get(f"Next{name}") for name in ("KeyMarker", "VersionIdMarker")}
        markers = {name: value for name, value in markers.items() if value}
        is_vague = any("IsLatest" not in one for one in page.get("Versions", ()))
        if is_vague or (page.get("IsTruncated") and not markers):
            raise self._unexpected()
        old = (
            OldVersion(one.get("Key", ""), one.get("VersionId", "null"), one.get("Size", 0))
            for one in page.get("Versions", ())
            if not one["IsLatest"]
        )
        return self._to_page(old, json.dumps(markers) if page.get("IsTruncated") else "")

    def _was_never_versioned(self) -> bool:
        """A bucket whose versioning was turned off has the status `Suspended`."""
        with contextlib.suppress(_RefusedError), self._translated("read the versioning", ""):
            return "Status" not in self._client.get_bucket_versioning(Bucket=self._location.bucket)
        return False

    def delete(self, old: OldVersion) -> None:
        advice = ": allow s3:DeleteObjectVersion, or wait until the object's lock has ended"
        try:
            with self._translated(f"delete an old version of {old.key}", advice):
                self._client.delete_object(
                    Bucket=self._location.bucket, Key=self._prefix + old.key, VersionId=old.version
                )
        except _RefusedError as error:
            if error.status != 404:
                raise


class _GoogleObject(msgspec.Struct, rename="camel"):
    name: str
    generation: str
    size: int
    time_deleted: str = ""
    hard_delete_time: str = ""


class _GooglePage(msgspec.Struct, rename="camel"):
    kind: str
    items: list[_GoogleObject] = []
    next_page_token: str = ""


class _Google(_Bucket):
    """The listing has two phases, and `after` begins with the parameter that selects the phase."""

    def __init__(self, location: StoreLocation, config: Mapping[str, str]) -> None:
        super().__init__(location)
        self._key = config["service_account_key"]
        self._url = f"{config.get('base_url', _GOOGLE)}/storage/v1/b/{location.bucket}/o"

    def _sign_in(self) -> dict[str, str]:
        import jwt

        now_s = SystemClock().wall_ms() // 1000
        try:
            account = json.loads(self._key)
            claims = dict.fromkeys(("iss", "sub"), account["client_email"])
            claims |= {"scope": "https://www.googleapis.com/auth/cloud-platform"}
            claims |= {"iat": now_s, "exp": now_s + _TOKEN_S}
            header = {"kid": account["private_key_id"]}
            key = jwt.Key.load(account["private_key"], "RS256")
            token = jwt.encode(claims, key, headers=header)
        except ValueError, KeyError, TypeError, jwt.PyJWTError:
            raise StoreError("GOOGLE_SERVICE_ACCOUNT_KEY is no key of a service account") from None
        return {"Authorization": f"Bearer {token}"}

    def list_page(self, after: str) -> VersionPage:
        phase, _, token = (after or "versions").partition(" ")
        query = {"prefix": self._prefix, phase: "true"} | ({"pageToken": token} if token else {})
        try:
            body = self._send(
                "GET", f"{self._url}?{urllib.parse.urlencode(query)}", self._sign_in()
            )
            page = msgspec.json.decode(body, type=_GooglePage, strict=False)
        except _RefusedError as error:
            if error.status == 400 and b"soft delete policy" in error.body.lower():
                message = "soft delete is off, so Google does not list what it has kept before"
                raise NoVersionListError(message) from None
            raise
        except msgspec.DecodeError:
            raise self._unexpected() from None
        if page.kind != "storage#objects":
            raise self._unexpected()
        if phase == "versions":
            noncurrent = (one for one in page.items if one.time_deleted)
            old = [OldVersion(one.name, one.generation, one.size) for one in noncurrent]
            following = "softDeleted"
        else:
            hold = "Google's soft delete keeps it until {}"
            old = [
                OldVersion(one.name, one.generation, one.size, hold.format(one.hard_delete_time))
                for one in page.items
            ]
            following = ""
        next_token = page.next_page_token
        return self._to_page(old, f"{phase} {next_token}" if next_token else following)

    def delete(self, old: OldVersion) -> None:
        name = urllib.parse.quote(self._prefix + old.key, safe="")
        query = urllib.parse.urlencode({"generation": old.version})
        self._send("DELETE", f"{self._url}/{name}?{query}", self._sign_in())


class _Azure(_Bucket):
    def __init__(self, location: StoreLocation, config: Mapping[str, str]) -> None:
        super().__init__(location)
        self._config = config
        endpoint = config.get("endpoint", f"https://{location.account}.blob.core.windows.net")
        self._url = f"{endpoint}/{location.bucket}"

    def _ask(self, method: str, url: str, query: Mapping[str, str]) -> bytes:
        now_s = SystemClock().wall_ms() / 1000
        headers = {
            "x-ms-date": email.utils.formatdate(now_s, usegmt=True),
            "x-ms-version": _AZURE_VERSION,
        }
        encoded = urllib.parse.urlencode(query)
        if "account_key" in self._config:
            headers["Authorization"] = self._sign(method, url, query, headers)
        else:
            encoded += f"&{self._config['sas_key'].removeprefix('?')}"
        return self._send(method, f"{url}?{encoded}", headers)

    def _sign(
        self, method: str, url: str, query: Mapping[str, str], headers: Mapping[str, str]
    ) -> str:
        """Return Azure's Shared Key for a request with none of the eleven standard headers."""
        account = self._location.account
        lines = [method, *[""] * 11, *(f"{name}:{headers[name]}" for name in sorted(headers))]
        lines.append(f"/{account}{urllib.parse.urlsplit(url).path}")
        lines += (f"{name}:{query[name]}" for name in sorted(query))
        try:
            key = base64.b64decode(self._config["account_key"])
        except ValueError:
            raise StoreError("AZURE_STORAGE_ACCOUNT_KEY is not valid Base64") from None
        signature = hmac.digest(key, "\n".join(lines).encode(), "sha256")
        return f"SharedKey {account}:{base64.b64encode(signature).decode()}"

    def list_page(self, after: str) -> VersionPage:
        query = {"restype": "container", "comp": "list", "include": "deleted,snapshots,versions"}
        optional = {"prefix": self._prefix, "marker": after}
        query |= {name: value for name, value in optional.items() if value}
        try:
            root = ElementTree.fromstring(self._ask("GET", self._url, query))
            old = [found for blob in root.iterfind("Blobs/Blob") if (found := _read_blob(blob))]
        except ElementTree.ParseError, ValueError:
            raise self._unexpected() from None
        if root.tag != "EnumerationResults":
            raise self._unexpected()
        return self._to_page(old, root.findtext("NextMarker") or "")

    def delete(self, old: OldVersion) -> None:
        self._ask("DELETE", f"{self._url}/{self._prefix}{old.key}", {"versionid": old.version})


def _read_blob(blob: ElementTree.Element) -> OldVersion | None:
    """Return None for a current blob."""
    version = blob.findtext("VersionId") or ""
    hold = ""
    if blob.findtext("Deleted") == "true":
        days = blob.findtext("Properties/RemainingRetentionDays") or "some"
        hold = f"Azure's soft delete keeps it for {days} more days"
    elif blob.findtext("Snapshot"):
        hold = "it is a snapshot, which you have to delete in Azure"
    elif not version or blob.findtext("IsCurrentVersion") == "true":
        return None
    size = int(blob.findtext("Properties/Content-Length") or 0)
    return OldVersion(blob.findtext("Name") or "", version, size, hold)
