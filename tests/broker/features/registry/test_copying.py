"""One registry is copied into another through the REST API."""

import contextlib
import itertools

from quorate_broker.features.registry import copying, inventory
from quorate_broker.features.registry.calls import Caller, Reply
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.rate_limits import Patient
from quorate_testkit.broker.harnesses.registry import Registry, avro, on_brokers, run


class Failing:
    """A backend that refuses every third request with one of these methods."""

    def __init__(self, registry, status=0, *methods):
        self._inner = registry.broker.features.registry.loader.backend
        self._status, self._methods, self._count = status, methods, itertools.count(1)

    async def answer(self, caller, call):
        if call.method in self._methods and next(self._count) % 3 == 0:
            return Reply.refusing(RegistryError(self._status, "not now"))
        return await self._inner.answer(caller, call)


async def read(registry):
    client = RegistryClient(Patient(Failing(registry, 429, "GET")), Caller())
    return await inventory.read(client, sorted(await inventory.list_scopes(client)))


def copy(other, registry, *failures):
    return copying.Copy(RegistryClient(Failing(registry, *failures), Caller()), other).run()


def test_an_interrupted_copy_ends_with_the_same_registry_and_follows_changes():
    states = []

    async def fill(old: Registry):
        await old.put("/mode", mode="IMPORT")
        reference = {"name": "Item", "subject": "z/item", "version": 3}
        assert await old.register("z%2Fitem", avro("Item"), id=100_009, version=3) == 100_009
        assert await old.register("basket", avro(a="Item"), id=5, references=[reference]) == 5
        assert await old.register("basket", avro(), id=6, metadata={"properties": {"a": "b"}}) == 6
        await old.put("/mode", mode="READWRITE")
        await old.register(":.prod:a", 'syntax = "proto3"; message A {}', schemaType="PROTOBUF")
        await old.register("gone", "{}", schemaType="JSON")
        await old.delete("/subjects/gone")
        await old.put("/config", compatibility="FULL")
        await old.put("/config/basket", compatibility="NONE", compatibilityGroup="a")
        await old.put("/config/short", alias="basket")
        states.append(await read(old))
        await old.delete("/subjects/basket/versions/1")
        await old.delete("/subjects/z%2Fitem")
        await old.register("basket", avro(b="int"))
        await old.delete("/config/basket")
        states.append(await read(old))

    async def follow(new: Registry):
        for state, count in zip(states, (5, 6), strict=True):
            for _ in range(3):
                with contextlib.suppress(RegistryError):
                    await copy(state, new, 503, "POST", "PUT", "DELETE")
            assert (await copy(state, new)).problems == []
            found = await read(new)
            assert (found.versions, found.configs) == (state.versions, state.configs)
            assert len(found.versions) == count
            assert await copy(state, new) == copying.Outcome()
        assert (await new.get("/subjects/basket/versions/latest"))["version"] == 3
        assert await new.register("own", '"int"') == 42205
        await new.put("/mode", mode="READWRITE")
        assert await new.register("own", '"int"') == 100_012
        assert await copy(states[-1], new) == copying.Outcome()

    run(fill)
    run(follow)


@on_brokers()
async def test_a_registry_in_use_keeps_its_schemas(here: Registry):
    for subject in "abc":
        await here.register(subject, avro(subject))
    other = await read(here)
    for subject in "abc":
        await here.purge(subject)
    await here.put("/mode", mode="IMPORT")
    await here.register("a", '"int"', id=1)
    await here.register("own", '"long"', id=2)
    await here.put("/mode", mode="READWRITE")
    before = await read(here)
    assert "lacks 3 versions, but is already in use" in (await copy(other, here)).problems[0]
    assert await read(here) == before
    await here.put("/mode?force=true", mode="IMPORT")
    done = await copy(other, here)
    assert ["belongs to another schema" in one for one in done.problems] == [True, True]
    assert (await read(here)).versions == before.versions | {("c", 1): other.versions["c", 1]}
