"""SyncGroup (14): return a member's assignment. The group leader sends all assignments.

The response is delayed until the group leader has sent its SyncGroup request. From version 5 on,
every member sends the type and name of the protocol (KIP-559). Next: `heartbeat`, whose response
makes members join again.
"""

from __future__ import annotations

from quorate_broker.core.groups import commands
from quorate_broker.core.wire.messages import sync_group
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.groups import coordination
from quorate_broker.shared.errors import ErrorCode, KafkaError

_PROTOCOL_SINCE_VERSION = 5


async def handle(
    context: Context, call: Call, request: sync_group.SyncGroupRequest
) -> sync_group.SyncGroupResponse:
    names_protocol = request.protocol_type is not None and request.protocol_name is not None
    if call.version >= _PROTOCOL_SINCE_VERSION and not names_protocol:
        return failed(call, request, ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    replying = coordination.coordinate_member(context, call, request.group_id, _command(request))
    request.assignments = ()  # the connection keeps the request until it is answered
    try:
        reply = await replying
    except KafkaError as error:
        return failed(call, request, error.code)
    return sync_group.SyncGroupResponse(
        error_code=0,
        protocol_type=reply.protocol_type,
        protocol_name=reply.protocol,
        assignment=reply.assignment,
    )


def failed(
    call: Call, request: sync_group.SyncGroupRequest, code: ErrorCode
) -> sync_group.SyncGroupResponse:
    if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
        # The rebalance was lost with the previous coordinator, so make the member rejoin. Clients
        # do not expect COORDINATOR_LOAD_IN_PROGRESS here, and some treat it as fatal.
        code = ErrorCode.REBALANCE_IN_PROGRESS
    return sync_group.SyncGroupResponse(error_code=code, assignment=b"")


def _command(request: sync_group.SyncGroupRequest) -> commands.SyncGroup:
    return commands.SyncGroup(
        group_id=request.group_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        generation=request.generation_id,
        protocol_type=request.protocol_type,
        protocol=request.protocol_name,
        assignments=tuple((one.member_id, bytes(one.assignment)) for one in request.assignments),
    )
