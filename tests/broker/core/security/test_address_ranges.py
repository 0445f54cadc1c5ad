"""ACLs whose host is an address range."""

import pytest
from msgspec.structs import replace

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.security.acl_index import AclIndex
from quorate_broker.core.security.acls import problem_of
from quorate_broker.core.security.principal import Client, Operation, ResourceType
from quorate_testkit.broker.cases.rights import ALICE, NAME, allow, deny
from quorate_testkit.broker.fakes.stub_node import StubNode

READ = (Operation.READ, ResourceType.TOPIC)


@pytest.mark.parametrize(
    ("host", "inside", "outside"),
    [
        ("10.1.0.0/16", "10.1.255.255", "10.2.0.0"),
        ("10.1.2.3/16", "::ffff:10.1.0.0", "10.0.255.255"),
        ("10.1.2.3/32", "10.1.2.3", ""),
        ("0.0.0.0/0", "192.0.2.1", "::1"),
        ("2001:DB8::/32", "2001:db8:1::5%eth0", "2001:db9::"),
    ],
)
def test_an_acl_applies_to_the_addresses_in_its_range(host, inside, outside):
    allowed, denied = replace(allow(READ), host=host), replace(deny(READ), host=host)
    index = AclIndex([allowed, denied])

    def find(address):
        found = index.find(Client(ALICE.principal, address), ResourceType.TOPIC, NAME)
        return bool(found.allowed), bool(found.denied)

    assert (find(inside), find(outside)) == ((True, True), (False, False))
    index.remove(allowed)
    assert find(inside) == (False, True)


@pytest.mark.parametrize("host", ["10.0.0.0/33", "10.0.0.0/", "a/8", "10.0.0.0/0.0.0.255", "::/²"])
def test_an_invalid_range_is_refused(host):
    assert host in problem_of(replace(allow(READ), host=host))


@pytest.mark.parametrize("rule", [allow, deny])
def test_a_range_from_before_the_upgrade_applies_only_once_it_is_created_again(rule):
    def applies():
        client, images = (
            Client(ALICE.principal, "10.0.0.1"),
            (node.image, Image.decode(node.image.encode())),
        )
        found = [one.acls.find(client, ResourceType.TOPIC, NAME) for one in images]
        return [bool(one.allowed or one.denied) for one in found]

    node, old = StubNode(), (replace(rule(READ), host="10.0.0.0/8"),)
    node.image.feature_level = records.KAFKA_4_4 - 1
    node.image.apply(records.AclsCreated(old))
    node.image.apply(records.FeatureLevelRaised(records.FEATURE_LEVEL))
    assert applies() == [False, False]
    node.decide(commands.CreateAcls(old))
    assert applies() == [True, True]
