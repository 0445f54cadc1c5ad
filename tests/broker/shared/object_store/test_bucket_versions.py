"""What the three kinds of bucket say about old versions, and what counts as no answer."""

import asyncio
import base64
import http.server
import json
import os
import threading
import urllib.parse
from unittest import mock

import botocore.session
import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from quorate_broker.shared.config.store_location import StoreLocation
from quorate_broker.shared.object_store.cloud import CloudStore
from quorate_broker.shared.object_store.store import NoVersionListError, OldVersion, StoreError
from quorate_testkit.broker import s3_server

DENIED = 403, "<Error><Code>AccessDenied</Code></Error>"
OBJECTS = 200, "<ListBucketResult></ListBucketResult>"
UNKNOWN_CALL = 501, "<Error><Code>NotImplemented</Code></Error>"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        self.server.seen.append((self.command, url.path, query, self.headers))
        status, body = self.server.answer(query)
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def do_DELETE(self):
        self.do_GET()


@pytest.fixture
def server(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "GOOGLE_", "AZURE_"))]:
        monkeypatch.delenv(name)
    azure = {"AZURE_STORAGE_ACCOUNT_KEY": base64.b64encode(b"secret").decode()}
    for name, value in (s3_server.KEYS | azure).items():
        (tmp_path / name).write_text(value)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as made:
        made.seen = []
        made.open = lambda scheme: CloudStore(
            StoreLocation(
                url=f"{scheme}://bucket/p",
                endpoint=f"http://127.0.0.1:{made.server_port}",
                account="account" if scheme == "az" else "",
                credentials_source="files",
                credentials_dir=str(tmp_path),
            )
        )
        threading.Thread(target=made.serve_forever, args=[0.01]).start()
        yield made
        made.shutdown()


def list_all(store):
    page = asyncio.run(store.list_versions())
    found = list(page.versions)
    while page.after:
        page = asyncio.run(store.list_versions(page.after))
        found += page.versions
    return found


def delete(server, store, old):
    server.answer = lambda _: (204, "")
    asyncio.run(store.delete_version(old))
    return server.seen[-1][:3]


def test_s3_lists_noncurrent_versions_over_pages(server):
    def answer(query):
        version = query.get("version-id-marker", "") + "1"
        rows = "".join(
            f"<Version><Key>p/{key}</Key><VersionId>{version}</VersionId><Size>3</Size>"
            f"<IsLatest>{is_latest}</IsLatest></Version>"
            for key, is_latest in (("a", "false"), ("b", "true"))
        )
        more = "<NextKeyMarker>p/a</NextKeyMarker><NextVersionIdMarker>1</NextVersionIdMarker>"
        more = f"<IsTruncated>true</IsTruncated>{more}" if version == "1" else ""
        return 200, f"<ListVersionsResult>{more}{rows}</ListVersionsResult>"

    server.answer = answer
    store = server.open("s3")
    old = list_all(store)
    assert old == [OldVersion("a", "1", 3), OldVersion("a", "11", 3)]
    assert delete(server, store, old[1]) == ("DELETE", "/bucket/p/a", {"versionId": "11"})


def test_only_an_s3_bucket_that_was_never_versioned_need_not_list_its_versions(server):
    def configured(status):
        return 200, f"<VersioningConfiguration>{status}</VersioningConfiguration>"

    store = server.open("s3")
    for versions, versioning, message in (
        (DENIED, configured("<Status>Enabled</Status>"), "allow s3:ListBucketVersions"),
        (DENIED, configured("<Status>Suspended</Status>"), "AccessDenied"),
        (DENIED, DENIED, "AccessDenied"),
        (OBJECTS, OBJECTS, "does not answer with old versions"),
        (UNKNOWN_CALL, UNKNOWN_CALL, "NotImplemented"),
        ((200, "<html></html>"), DENIED, "does not answer with old versions"),
    ):
        server.answer = lambda query, both=(versioning, versions): both["versions" in query]
        with pytest.raises(StoreError, match=message) as raised:
            list_all(store)
        assert (raised.type is NoVersionListError) == (versions in (OBJECTS, UNKNOWN_CALL))
    server.answer = lambda query: DENIED if "versions" in query else configured("")
    assert list_all(store) == []


def test_google_lists_noncurrent_and_soft_deleted_objects(server, tmp_path):
    def answer(query):
        item = {"name": "p/a", "generation": "7", "size": "3"}
        items = [item, item | {"generation": "6", "timeDeleted": "2027-01-01T00:00:00Z"}]
        if "softDeleted" in query:
            items = [item | {"generation": "5", "hardDeleteTime": "2027-01-08T00:00:00Z"}]
        return 200, json.dumps({"kind": "storage#objects", "items": items})

    key = rsa.generate_private_key(65537, 2048)
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    pem = key.private_bytes(*form, serialization.NoEncryption()).decode()
    account = {"client_email": "a@example.com", "private_key": pem, "private_key_id": "1"}
    (tmp_path / "GOOGLE_SERVICE_ACCOUNT_KEY").write_text(json.dumps(account))
    server.answer = answer
    store = server.open("gs")
    noncurrent, held = list_all(store)
    assert noncurrent == OldVersion("a", "6", 3)
    assert held.hold == "Google's soft delete keeps it until 2027-01-08T00:00:00Z"
    token = server.seen[0][3]["Authorization"].removeprefix("Bearer ")
    assert jwt.decode(token, jwt.Key.load(key.public_key(), "RS256"))["iss"] == "a@example.com"
    path = "/storage/v1/b/bucket/o/p%2Fa"
    assert delete(server, store, noncurrent) == ("DELETE", path, {"generation": "6"})
    for response, message in (
        ((400, "Soft delete policy is required"), "soft delete is off"),
        ((200, "{}"), "does not answer"),
    ):
        server.answer = lambda _, response=response: response
        with pytest.raises(StoreError, match=message) as raised:
            list_all(store)
        assert (raised.type is NoVersionListError) == (message == "soft delete is off")


def test_azure_lists_versions_snapshots_and_soft_deleted_blobs(server):
    blobs = "".join(
        f"<Blob><Name>p/a</Name>{more}</Blob>"
        for more in (
            "",
            "<VersionId>3</VersionId><IsCurrentVersion>true</IsCurrentVersion>",
            "<VersionId>2</VersionId>",
            "<Snapshot>1</Snapshot>",
            "<Deleted>true</Deleted>",
        )
    )
    listing = f"<EnumerationResults><Blobs>{blobs}</Blobs></EnumerationResults>"
    server.answer = lambda _: (200, listing)
    store = server.open("az")
    previous, snapshot, deleted = list_all(store)
    assert previous == OldVersion("a", "2", 0)
    assert "snapshot" in snapshot.hold
    assert "soft delete" in deleted.hold
    assert delete(server, store, previous) == ("DELETE", "/bucket/p/a", {"versionid": "2"})
    server.answer = lambda _: OBJECTS
    with pytest.raises(StoreError, match="does not answer"):
        list_all(store)


def test_the_stores_of_several_searches_share_one_client(server):
    server.answer = lambda _: (200, "<ListVersionsResult></ListVersionsResult>")
    with mock.patch("botocore.session.Session", wraps=botocore.session.Session) as made:
        assert [list_all(server.open("s3")) for _ in range(3)] == [[], [], []]
    assert made.call_count == 1
