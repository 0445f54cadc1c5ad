"""The location of an object store, and the source of its credentials.

Settings and command-line options both result in a `StoreLocation`. The source of credentials has no
default, because a cloud client without keys would contact the cloud's metadata service. Read next:
`object_store.opening`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

CREDENTIAL_SOURCES = ("files", "environment", "workload-identity")
DEFAULT_TIMEOUT_MS = 60_000
MAX_URL_LENGTH = 400

_CLOUD_URL = re.compile(r"(s3|gs|az)://[a-z0-9][a-z0-9._-]*(/[A-Za-z0-9_=-][A-Za-z0-9_.=-]*)*/?")
_ENDPOINT = re.compile(r"https?://([A-Za-z0-9._-]+|\[[0-9a-fA-F:]+\])(:\d{1,5})?(/[\w./-]*)?", re.A)
_NAME = re.compile(r"[A-Za-z0-9_-]{0,63}")


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreLocation:
    """The values of the settings `object.store.*` or `restore.store.*`. It contains no secret."""

    url: str
    endpoint: str = ""
    region: str = ""
    account: str = ""
    credentials_source: str = ""
    credentials_dir: str = ""
    ca_file: str = ""
    timeout_ms: int = DEFAULT_TIMEOUT_MS

    @property
    def scheme(self) -> str:
        """`s3`, `gs`, `az`, or `file` for a directory."""
        scheme, separator, _ = self.url.partition("://")
        return scheme if separator else "file"

    @property
    def bucket(self) -> str:
        """The bucket or Azure container of a cloud store."""
        return self.url.partition("://")[2].partition("/")[0]

    @property
    def path(self) -> str:
        """The directory, or the prefix within the bucket."""
        if self.scheme == "file":
            return self.url.removeprefix("file://")
        return self.url.partition("://")[2].partition("/")[2].rstrip("/")

    def problems(self) -> dict[str, str]:
        """Return the error of each invalid value, by the end of the setting's name."""
        if len(self.url) > MAX_URL_LENGTH:
            return {"url": f"must have at most {MAX_URL_LENGTH} characters, not {len(self.url)}"}
        if self.scheme == "file" and self.path.startswith("/") and self.path.isprintable():
            return {}
        if not _CLOUD_URL.fullmatch(self.url):
            # The message omits the value, because a URL may contain a password.
            return {
                "url": "must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or"
                " an absolute path; a prefix consists of letters, digits and the characters /_.=-"
            }
        return self._cloud_problems()

    def _cloud_problems(self) -> dict[str, str]:
        found = {}
        if self.endpoint and not _ENDPOINT.fullmatch(self.endpoint):
            found["endpoint"] = "must be a URL such as https://HOST:PORT, without a user name"
        for name, value in (("region", self.region), ("account", self.account)):
            if not _NAME.fullmatch(value):
                found[name] = f"must be at most 63 letters, digits and hyphens, not {value!r}"
        if self.scheme == "az" and not self.account:
            found["account"] = f"must name the storage account of {self.url}"
        if not self.credentials_source:
            choices = ", ".join(CREDENTIAL_SOURCES)
            found["credentials.source"] = f"is required for {self.url}; choose one of {choices}"
        if self.credentials_source == "files" and not self.credentials_dir:
            found["credentials.dir"] = "is required if the credentials come from files"
        return found
