"""ACLs in the cluster's metadata."""

from __future__ import annotations

import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.security import acls
from quorate_broker.core.security.acls import MAX_ACLS, Acl, AclFilter, PatternType, Permission
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.metadata import VOTERS, ClusterLeader


def acl(name: str = "orders", principal: str = "User:alice") -> Acl:
    return Acl(
        ResourceType.TOPIC,
        PatternType.LITERAL,
        name,
        principal,
        "*",
        Operation.READ,
        Permission.ALLOW,
    )


def form(level: int) -> ClusterLeader:
    leader = ClusterLeader()
    leader.do(commands.FormCluster("c1", VOTERS))
    for one in VOTERS:
        leader.do(
            commands.RegisterBroker(
                one.node_id, one.incarnation, "h", 1, (), None, "1", feature_level=level
            )
        )
    return leader


@pytest.fixture
def leader() -> ClusterLeader:
    return form(records.FEATURE_LEVEL)


def create(leader: ClusterLeader, *given: Acl) -> None:
    assert leader.do(commands.CreateAcls(given)) == commands.Done()


def delete(leader: ClusterLeader, *filters: AclFilter) -> tuple[tuple[Acl, ...], ...]:
    reply = leader.do(commands.DeleteAcls(filters))
    assert isinstance(reply, commands.AclsResult), reply
    return reply.deleted


def test_what_exists_already_is_not_written_again(leader: ClusterLeader) -> None:
    create(leader, acl(), acl("b"))
    before = len(leader.log)
    create(leader, acl())
    assert len(leader.log) == before
    create(leader, acl(), acl("c"), acl("c"))
    assert records.from_batch_record(leader.log[-1]) == records.AclsCreated((acl("c"),))
    assert set(leader.image.acls) == {acl(), acl("b"), acl("c")}


def test_each_filter_has_what_it_selected_in_its_result(leader: ClusterLeader) -> None:
    create(leader, acl("a"), acl("b"), acl("b", "User:bob"), acl("c"))
    found = delete(
        leader, AclFilter(name="b"), AclFilter(principal="User:bob"), AclFilter(name="x")
    )
    assert found == ((acl("b"), acl("b", "User:bob")), (acl("b", "User:bob"),), ())
    assert set(leader.image.acls) == {acl("a"), acl("c")}
    before = len(leader.log)
    assert delete(leader, AclFilter(name="b")) == ((),)
    assert len(leader.log) == before


def test_a_repeated_deletion_also_reports_what_the_first_try_deleted() -> None:
    result = commands.AclsResult(((), (acl("b"),)))
    again = acls.add_earlier(result, ((acl("a"),), (acl("b"), acl("c"))))
    assert again.deleted == ((acl("a"),), (acl("b"), acl("c")))


def test_one_bad_acl_refuses_all_of_a_command(leader: ClusterLeader) -> None:
    assert leader.refusal(commands.CreateAcls((acl(), acl("")))).code == ErrorCode.INVALID_REQUEST


def test_the_number_of_acls_and_of_filters_is_limited(leader: ClusterLeader) -> None:
    create(leader, *(acl(str(number)) for number in range(MAX_ACLS)))
    refused = leader.refusal(commands.CreateAcls((acl("one-more"),)))
    assert "may have 20000 ACLs; it has 20000" in str(refused.message)
    create(leader, acl("7"))
    filters = (AclFilter(name="none"),) * (acls.MAX_FILTERS + 1)
    assert "1000 filters" in str(leader.refusal(commands.DeleteAcls(filters)).message)


def test_a_snapshot_has_the_acls(leader: ClusterLeader) -> None:
    create(leader, acl("b"), acl("a"))
    restored = Image.decode(leader.image.encode())
    assert set(restored.acls) == {acl("a"), acl("b")}
    assert restored.encode() == leader.image.encode()


def test_the_stored_form_stays_readable(leader: ClusterLeader) -> None:
    """As version 0.2.0 writes it: a change here loses the rights of running clusters."""
    create(leader, acl())
    stored = (
        b"\x82\xa4type\xacacls-created\xa4acls\x91\x97\x02\x03\xa6orders\xaaUser:alice\xa1*\x03\x03"
    )
    assert leader.log[-1].value == stored
