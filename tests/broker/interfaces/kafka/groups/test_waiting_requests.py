"""A request that waits for the coordinator's reply keeps no subscription and no assignment."""

import asyncio
import functools
import sys
from unittest import mock

import pytest

from quorate_broker.core.wire.messages import join_group as joins
from quorate_broker.core.wire.messages import sync_group as syncs
from quorate_broker.interfaces.kafka.groups import join_group, sync_group
from quorate_broker.runtime.coordinators.groups import GroupCoordinators
from quorate_broker.shared.errors import ErrorCode, KafkaError


def join_with(payload: bytes) -> joins.JoinGroupRequest:
    protocol = joins.JoinGroupRequestProtocol(name="range", metadata=payload)
    return joins.JoinGroupRequest(
        group_id="g", session_timeout_ms=1, member_id="", protocol_type="x", protocols=[protocol]
    )


def sync_with(payload: bytes) -> syncs.SyncGroupRequest:
    assignment = syncs.SyncGroupRequestAssignment(member_id="m", assignment=payload)
    return syncs.SyncGroupRequest(
        group_id="g", generation_id=1, member_id="m", assignments=[assignment]
    )


@pytest.mark.parametrize(("api", "build"), [(join_group, join_with), (sync_group, sync_with)])
async def test_only_the_coordinator_may_keep_the_payload(api, build):
    reply = asyncio.get_running_loop().create_future()
    coordinators = mock.Mock()
    coordinators.find_host.return_value.submit = lambda _: reply
    context = mock.Mock(coordinate=functools.partial(GroupCoordinators.coordinate, coordinators))
    payload = bytes(1_000)
    references = sys.getrefcount(payload)
    request = build(payload)
    handling = asyncio.create_task(api.handle(context, mock.Mock(version=3), request))
    await asyncio.sleep(0)
    assert not handling.done()
    assert sys.getrefcount(payload) == references
    reply.set_exception(KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE))
    assert (await handling).error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
