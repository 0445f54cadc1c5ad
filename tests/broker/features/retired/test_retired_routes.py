"""The rights that the records in retired/ need. `test_retired_files` runs the commands."""

import asyncio
import types
from unittest import mock

import httpx
import pytest
from starlette.applications import Starlette

from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.features.retired.feature import RetiredFeature
from quorate_broker.features.retired.shapes import RetiredBatches
from quorate_broker.interfaces.admin.http import access
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.cases.rights import ALICE, NAME, allow, authorizer, deny


def test_reading_old_records_needs_the_right_to_read_their_topic(monkeypatch):
    monkeypatch.setattr(access, "client_of", lambda _: ALICE)

    async def ask(*_):
        return RetiredBatches(b"records", 1, None)

    async def read(*given):
        feature = RetiredFeature(None)
        resources = types.SimpleNamespace(authorizer=authorizer(*given))
        feature.join(types.SimpleNamespace(resources=resources, parts=mock.Mock()))
        feature.ask_holder = ask
        transport = httpx.ASGITransport(Starlette(routes=feature.routes()))
        async with httpx.AsyncClient(transport=transport, base_url="http://q") as client:
            asked = {"topic": NAME, "partition": 0}
            return await client.post("/v1/brokers/1/retired/item/reads", json=asked)

    right = Operation.READ, ResourceType.TOPIC
    for given in ((), (allow(right), deny(right))):
        with pytest.raises(KafkaError) as refused:
            asyncio.run(read(*given))
        assert refused.value.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert asyncio.run(read(allow(right))).json()["batches"] == "cmVjb3Jkcw=="
