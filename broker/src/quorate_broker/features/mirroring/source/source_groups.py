"""Reads the groups of a source cluster and their offsets, and changes nothing.

The functions try once, and raise the errors of a `client.gateway.Gateway`. Read next:
`group_schedule`.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from quorate_broker.core.groups.share.copied_states import CopiedState, KnownPages
from quorate_broker.core.metadata.mirrors import SHARE_KEY
from quorate_broker.core.wire.messages import (
    acls,
    describe_configs,
    list_groups,
    offset_fetch,
    share_group_offsets,
)
from quorate_broker.features.mirroring.rules import selection
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.gateway import ANY_BROKER, Gateway, check
from quorate_broker.shared.errors import ErrorCode, KafkaError

GROUPS_PER_REQUEST = 50
"""Decoding the offsets of more groups would hold up the event loop."""
SEVERAL_GROUPS_VERSION = 8
"""From this version on, one OffsetFetch request can name several groups (KIP-709)."""
_ANY = 1
_CLUSTER = 4
_Fetched = offset_fetch.OffsetFetchResponseGroup | offset_fetch.OffsetFetchResponse


class GroupOffset(NamedTuple):
    topic: str
    partition: int
    offset: int
    metadata: str


@dataclass(slots=True)
class SourceGroups:
    """The offsets that could be read, and the reasons why others could not."""

    offsets: dict[str, list[GroupOffset]] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
    incomplete: set[str] = field(default_factory=set)
    """The groups for which the source has left out a partition because of an error."""
    denied: set[str] = field(default_factory=set)
    pages: dict[str, dict[tuple[str, int], dict[int, bytes | None]]] = field(default_factory=dict)
    """The changes of each share group's schedules, by topic and partition."""


def is_active(group: list_groups.ListedGroup) -> bool:
    return group.group_state not in ("Empty", "Dead")


async def find_hidden(gateway: Gateway, patterns: Sequence[str]) -> list[str]:
    """Return the patterns that may select groups which the user cannot list.

    ListGroups silently omits the groups that the user may not describe, unless the user may
    describe the cluster. A request for a group by its name fails, even if there is no such group.
    """
    request = acls.DescribeAclsRequest(
        resource_type_filter=_CLUSTER,
        pattern_type_filter=_ANY,
        operation=_ANY,
        permission_type=_ANY,
    )
    try:
        code = (await gateway.ask(ANY_BROKER, request)).error_code
    except KafkaError as error:
        if (code := error.code) is not ErrorCode.UNSUPPORTED_VERSION:
            raise
    if code in (ErrorCode.NONE, ErrorCode.SECURITY_DISABLED):
        return []
    samples = {selection.make_sample(one): one for one in patterns}
    return sorted(samples[one] for one in await find_denied(gateway, list(samples)))


async def find_denied(gateway: Gateway, names: Sequence[str]) -> list[str]:
    """Return the groups that the user may not describe. Any broker checks that first."""
    found: list[str] = []
    for at in range(0, len(names), GROUPS_PER_REQUEST):
        some = names[at : at + GROUPS_PER_REQUEST]
        for name, fetched in await _fetch(gateway, ANY_BROKER, some, has_topics=False):
            if fetched.error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED:
                found.append(name)
    return found


async def _fetch(
    gateway: Gateway, node_id: int, names: Sequence[str], has_topics: bool, is_stable: bool = False
) -> list[tuple[str, _Fetched]]:
    """Send one OffsetFetch request, or one for each group if the source lacks version 8."""
    topics: dict[str, list[int]] | None = None if has_topics else {}
    try:
        request = offset_fetch.ask_for(*names, topics=topics, is_stable=is_stable)
        response = await gateway.ask(node_id, request, SEVERAL_GROUPS_VERSION)
        return [(one.group_id, one) for one in response.groups]
    except KafkaError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
    found = []
    for name in names:
        request = offset_fetch.ask_for(name, topics=topics, is_stable=is_stable)
        found.append((name, await gateway.ask(node_id, request)))
    return found


def explain_hidden(patterns: Sequence[str]) -> str:
    return (
        f"the source hides groups that match {patterns[0]!r} from the mirror's user, so their "
        "offsets would stay behind: allow Describe on these groups, or select other groups"
    )


async def read_offsets(
    gateway: Gateway,
    node_id: int,
    groups: Sequence[str],
    share_groups: Sequence[str],
    stable: Collection[str],
) -> SourceGroups:
    """Read all offsets of these groups from one broker.

    An open transaction with offsets for one of the `stable` topics counts as a problem.
    """
    at_source = SourceGroups()
    if groups:
        for name, fetched in await _fetch(gateway, node_id, groups, True, bool(stable)):
            _add_group(at_source, name, fetched, stable)
    if share_groups:
        shared = [share_group_offsets.DescribedGroup(group_id=g, topics=None) for g in share_groups]
        describe = share_group_offsets.DescribeShareGroupOffsetsRequest(groups=shared)
        for group in (await gateway.ask(node_id, describe)).groups:
            _add_share_group(at_source, group, stable)
    for name in itertools.chain(groups, share_groups):
        if name not in at_source.offsets:
            at_source.problems[name] = f"the source's response lacks the offsets of group {name!r}"
    return at_source


async def read_states(
    gateway: Gateway, node_id: int, names: Sequence[str], known: Sequence[KnownPages] = ()
) -> dict[str, list[CopiedState]]:
    """Read the whole state of share groups from Quorate. A source that cannot returns none."""
    keys = [SHARE_KEY, *describe_configs.split_text(msgspec.json.encode(known).decode())]
    found = {}
    for result in await configs.describe(gateway, configs.GROUP, names, keys, node_id):
        if result.error_code != ErrorCode.GROUP_AUTHORIZATION_FAILED:
            check(result.error_code, f"the state of share group {result.resource_name!r}")
        if (states := configs.decode(result, list[CopiedState])) is not None:
            found[result.resource_name] = states
    return found


def _add_group(
    found: SourceGroups, group_id: str, group: _Fetched, stable: Collection[str]
) -> None:
    offsets = [(topic.name, one) for topic in group.topics for one in topic.partitions]
    found.offsets[group_id] = [
        GroupOffset(
            name, partition.partition_index, partition.committed_offset, partition.metadata or ""
        )
        for name, partition in offsets
        if not partition.error_code and partition.committed_offset >= 0
    ]
    if any(one.error_code for _, one in offsets):
        found.incomplete.add(group_id)
    codes = [one.error_code for name, one in offsets if name in stable]
    _note_errors(found, group_id, [group.error_code, *codes])


def _add_share_group(
    found: SourceGroups, group: share_group_offsets.GroupOffsets, stable: Collection[str]
) -> None:
    starts = [(topic.topic_name, one) for topic in group.topics for one in topic.partitions]
    found.offsets[group.group_id] = [
        GroupOffset(name, offset.partition_index, offset.start_offset, "")
        for name, offset in starts
        if not offset.error_code and offset.start_offset >= 0
    ]
    if any(one.error_code for _, one in starts):
        found.incomplete.add(group.group_id)
    codes = [one.error_code for name, one in starts if name in stable]
    _note_errors(found, group.group_id, [group.error_code, *codes])


def _note_errors(found: SourceGroups, group_id: str, codes: Iterable[int]) -> None:
    try:
        for code in filter(None, codes):
            check(code, f"the offsets of group {group_id!r}")
    except KafkaError as error:
        found.problems[group_id] = error.message or ""
        if error.code is ErrorCode.GROUP_AUTHORIZATION_FAILED:
            found.denied.add(group_id)
