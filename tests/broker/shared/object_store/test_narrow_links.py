"""The S3 client behind a narrow link. obstore keeps its own time, so these tests take seconds."""

import asyncio
import contextlib
import random

import pytest
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Route

from quorate_broker.interfaces.web import serve
from quorate_broker.shared.config.store_location import StoreLocation
from quorate_broker.shared.object_store import opening, retrying
from quorate_broker.shared.object_store.store import StoreUnavailableError
from quorate_broker.shared.object_store.upload_progress import UploadProgress, find_ports
from quorate_broker.shared.portability import TcpTraffic
from quorate_testkit.broker import s3_server
from quorate_testkit.broker.narrow_link import HOST, NarrowLink

CONTENT = bytes(600_000)


@contextlib.asynccontextmanager
async def narrow_store(folder, timeout_s, transfer_s):
    async def answer(request):
        if request.method == "PUT":
            assert await request.body() == CONTENT
            return Response(headers={"ETag": '"a"'})
        whole = {"Content-Range": f"bytes 0-{len(CONTENT) - 1}/{len(CONTENT)}"}
        return Response(CONTENT, 206, whole) if "range" in request.headers else Response(CONTENT)

    for name, value in s3_server.KEYS.items():
        (folder / name).write_text(value)
    app = Starlette(routes=[Route("/bucket/a", answer, methods=["GET", "PUT"])])
    async with (
        serve.serving(app, HOST, 0) as server,
        NarrowLink(len(CONTENT) / transfer_s).leading_to(server.port) as link,
    ):
        location = StoreLocation(
            url="s3://bucket",
            endpoint=f"http://{HOST}:{link.port}",
            credentials_source="files",
            credentials_dir=str(folder),
            timeout_ms=int(timeout_s * 1000),
        )
        yield opening.open_store(location, random.Random(0)), link


def test_objects_cross_a_link_once_although_they_need_several_timeouts(tmp_path):
    async def run():
        async with narrow_store(tmp_path, 3, 8) as (store, link):
            reads = store.get("a"), store.get_range("a", 0, len(CONTENT))
            assert await asyncio.gather(store.put("a", CONTENT), *reads) == [None, CONTENT, CONTENT]
            assert link.carried < 3.01 * len(CONTENT)

    asyncio.run(run())


@pytest.mark.parametrize(
    "operation",
    [("put", CONTENT), ("get",), ("get_range", 0, len(CONTENT))],
    ids=lambda one: one[0],
)
def test_a_transfer_that_stops_in_the_middle_is_given_up(tmp_path, monkeypatch, operation):
    monkeypatch.setattr(retrying, "ATTEMPTS", 1)

    async def run():
        async with narrow_store(tmp_path, 0.5, 0.01) as (store, link):
            link.stops_at = len(CONTENT) / 2
            with pytest.raises(StoreUnavailableError, match=r"no response within 0\.5 s"):
                await getattr(store, operation[0])("a", *operation[1:])

    asyncio.run(run())


def test_an_upload_that_hangs_is_not_kept_alive_by_other_connections():
    def readings(waiting):
        progress = UploadProgress(100_000)
        return [
            progress.has_moved({1: TcpTraffic(5, 0, 9), 2: TcpTraffic(50_000 * look, 0, waiting)})
            for look in range(7)
        ]

    assert readings(waiting=0) == [False] * 7
    assert readings(waiting=9) == [False, True, True, True, True, False, False]


def test_the_ports_of_a_store_include_those_of_its_proxies():
    assert find_ports(["", "proxy:3128", "http://store", "http://a:b"]) == {443, 3128, 80}
