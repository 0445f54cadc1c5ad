"""The rounds in which a mirror follows a registry that is another product."""

import asyncio
import itertools
import json
from unittest import mock

import pytest

from quorate_broker.core.metadata.mirrors import SourceRegistry
from quorate_broker.features.mirroring.service import schemas
from quorate_broker.features.registry import inventory
from quorate_broker.features.registry.calls import Caller, Reply
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.comparison import Comparison
from quorate_testkit.broker.harnesses.registry import avro, run

SOURCE = SourceRegistry("http://registry.test")


class Hosted:
    """Each subject has one version, and each page two entries. `intercept` may answer a call."""

    def __init__(self):
        self.ids = {name: number for number, name in enumerate("bcdef", 1)}
        self.asked, self.intercept, self.page = set(), lambda path, query: None, 2

    async def answer(self, caller, call):
        query = dict(call.query)
        if reply := self.intercept(call.path, query):
            return reply
        self.asked.update(self.ids.keys() & call.path[1:2])
        match call.path:
            case ("subjects",):
                found = sorted(self.ids)
            case ("schemas",):
                found = [*map(self._describe, sorted(self.ids))]
            case ("subjects", subject, "versions", *number) if subject in self.ids:
                found = self._describe(subject) if number else [1]
            case _:
                return Reply(404, b'{"error_code": 40401, "message": "no such subject"}')
        if isinstance(found, list):
            found = found[int(query.get("offset", 0)) :][: self.page]
        return Reply(200, json.dumps(found).encode())

    async def close(self):
        pass

    def _describe(self, subject):
        return {"subject": subject, "version": 1, "id": self.ids[subject], "schema": avro(subject)}


@pytest.fixture
def hosted(monkeypatch):
    made = Hosted()
    monkeypatch.setattr(schemas, "RemoteRegistry", lambda *_: made)
    monkeypatch.setattr(schemas.connecting, "trust", lambda _: None)
    return made


def follow(here, hosted):
    """Return a function that runs a round, and returns the subjects it read and its problems."""
    link = mock.MagicMock()
    copier = schemas.SchemaCopier(link, lambda: here.broker.features.registry.loader.backend)

    async def one_round(now_ms=0):
        link.local.clock.monotonic_ms.return_value = now_ms
        hosted.asked.clear()
        problems = await copier._try(SOURCE)
        return "".join(sorted(hosted.asked)), problems

    return one_round


def test_a_round_reads_only_the_subjects_that_changed_or_failed(hosted):
    async def test(here):
        one_round = follow(here, hosted)
        assert await one_round() == ("bcdef", [])
        assert await one_round() == ("", [])
        await here.purge("c")
        await here.register("own", '"int"', id=7)
        hosted.ids |= {"a": 6, "g": 7}
        assert await one_round() == ("ag", [mock.ANY])
        assert await one_round() == ("g", [mock.ANY])
        await here.purge("own")
        assert await one_round(schemas.REVIEW_MS - 1) == ("g", [])
        assert await here.get("/subjects") == sorted(hosted.ids)
        assert await one_round(schemas.REVIEW_MS) == ("abcdefg", [])

    run(test)


def test_many_schemas_take_few_requests_and_a_refusal_slows_them_down(hosted):
    times = []

    def intercept(path, query):
        times.append(asyncio.get_running_loop().time())
        return Reply(429, b"{}") if len(times) == 20 else None

    async def test(here):
        assert (await follow(here, hosted)())[1] == []
        assert len(await here.get("/subjects")) == 120

    hosted.ids, hosted.page = {f"s{number}": number for number in range(1, 121)}, 1_000
    hosted.intercept = intercept
    run(test)
    gaps = [later - earlier for earlier, later in itertools.pairwise(times)]
    assert len(times) < 2 * 120
    assert min(gaps) > 0.049
    assert min(gaps[30:]) > 0.099


@pytest.mark.parametrize("quirk", ["fewer routes", "small pages", "growing list", "bad gateway"])
def test_one_round_copies_all_subjects(hosted, quirk):
    failures = [Reply(502, b"<html>")]

    def intercept(path, query):
        if quirk == "fewer routes" and path[0] in ("schemas", "contexts", "mode"):
            return Reply(404, b'{"message": "Not found", "code": 404}')
        if quirk == "small pages" and int(query.get("limit", 0)) > 10:
            return Reply(422, b'{"error_code": 422, "message": "too large"}')
        if quirk == "growing list" and (path, query.get("offset")) == (("subjects",), "2"):
            hosted.ids["a"] = 6
        return failures.pop() if quirk == "bad gateway" and failures else None

    async def test(here):
        assert await follow(here, hosted)() == ("bcdef", [])
        assert await here.get("/subjects") == [*"bcdef"]

    hosted.intercept = intercept
    run(test)


def test_karapace_is_copied_with_the_deleted_versions_that_its_list_omits(hosted):
    def like_karapace_3(path, query):
        match path:
            case ("mode", *_):
                found = {"mode": "READWRITE"}
            case ("subjects", "c", "versions"):
                found = [1, 2] if "deleted" in query else [1]
            case ("subjects", "c", "versions", "2"):
                found = {"id": 9, "schema": '"long"'}
            case _:
                return None
        return Reply(200, json.dumps(found).encode())

    async def test(here):
        assert (await follow(here, hosted)())[1] == []
        assert await here.get("/subjects/c/versions") == [1]
        backend = here.broker.features.registry.loader.backend
        clients = [RegistryClient(one, Caller()) for one in (backend, hosted)]
        ours, theirs = [await inventory.read(one, ["", *"bcdef"]) for one in clients]
        assert ours.versions["c", 2].id == 9
        assert await Comparison(ours, theirs, clients[0], mock.AsyncMock()).run() == []

    hosted.intercept = like_karapace_3
    run(test)


@pytest.mark.parametrize("route", ["schemas", "subjects", "contexts", "config"])
def test_one_refused_route_stops_no_schema(hosted, route):
    async def test(here):
        assert (await follow(here, hosted)())[1] == []
        assert await here.get("/subjects") == [*"bcdef"]

    hosted.intercept = lambda path, _: Reply(403, b"<html>") if path[0] == route else None
    run(test)


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        (Reply(404, b'{"error_code": 404, "message": "no route"}'), "the versions of c: no route"),
        (Reply(404, b"<html>"), "the versions of c: the response with the status 404"),
        (Reply(403, b"<html>"), "cannot read c: the registry denies it"),
    ],
)
def test_a_subject_that_cannot_be_read_is_reported_and_stops_no_other(hosted, reply, message):
    def intercept(path, _):
        if path[0] == "schemas":
            return Reply(404, b"{}")
        return reply if path[:2] == ("subjects", "c") else None

    async def test(here):
        one_round = follow(here, hosted)
        for _ in range(2):
            assert [message in one for one in (await one_round())[1]] == [True]
        assert await here.get("/subjects") == [*"bdef"]

    hosted.intercept = intercept
    run(test)


@pytest.mark.parametrize(("subject", "number"), [("g", 1), ("b", 9)])
def test_an_id_or_a_version_that_the_source_assigns_twice_is_reported(hosted, subject, number):
    """Aiven-Open/karapace#876, and a version that returns after its permanent deletion."""

    async def test(here):
        one_round = follow(here, hosted)
        await one_round()
        hosted.ids[subject] = number
        for _ in range(2):
            (problem,) = (await one_round())[1]
            assert f"cannot copy version 1 of {subject}" in problem
        assert json.loads((await here.get("/schemas/ids/1"))["schema"]) == json.loads(avro("b"))

    run(test)


def test_a_drill_brings_no_advice_to_end_the_import():
    link, here = mock.MagicMock(), mock.AsyncMock(**{"get.return_value": {"mode": "IMPORT"}})
    link.findings.warnings = {}
    for is_drill in (True, False):
        link.topics.return_value = [mock.Mock(**{"mirror.is_drill": is_drill})]
        asyncio.run(schemas.SchemaCopier(link, mock.Mock())._is_needed(here))
        assert bool(link.findings.warnings["registry mode"]) != is_drill


def test_a_check_reports_a_registry_that_refuses_the_key(hosted):
    async def test(_):
        assert await schemas.probe(SOURCE) == ""
        hosted.intercept = lambda *_: Reply(401, b"<html>")
        assert "refuses the credentials" in await schemas.probe(SOURCE)

    run(test)


def test_the_way_back_lists_the_versions_that_the_source_lacks(hosted):
    async def test(here):
        client = RegistryClient(here.broker.features.registry.loader.backend, Caller())
        await follow(here, hosted)()
        assert await schemas.list_missing(client, SOURCE) == []
        del hosted.ids["b"]
        hosted.ids["c"] = 9
        assert await schemas.list_missing(client, SOURCE) == ["b/1 (id 1)", "c/1 (id 2)"]

    run(test)
