"""A lent connection loses a group's permissions as soon as its user leaves the group."""

import asyncio

import pytest
from msgspec.structs import replace

from quorate_broker.core.metadata import commands
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.messages import metadata, sasl
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.cases.rights import NAME, allow
from quorate_testkit.broker.clients.busy_clients import BusyConsumer, BusyProducer
from quorate_testkit.broker.harnesses import real_node
from quorate_testkit.broker.signing_key import SigningKey

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
STAFF = replace(allow((Operation.ALL, ResourceType.TOPIC)), principal="Group:staff")
KEY = SigningKey()


async def renew_tokens(broker, *groups):
    message = f"n,,\x01auth=Bearer {KEY.sign(groups=groups)}\x01\x01".encode()
    for client in broker.clients:
        await client.ask(sasl.SaslHandshakeRequest(mechanism="OAUTHBEARER"), 1)
        await client.ask(sasl.SaslAuthenticateRequest(auth_bytes=message), 2)
        await client.ask(metadata.MetadataRequest(topics=[]), 9)  # this may begin a new loan


async def store_groups(broker, *groups):
    change = commands.UserChange("ann", groups=groups)
    await broker.node.context.controller(commands.AlterUsers((change,)))


@pytest.mark.parametrize("set_groups", [renew_tokens, store_groups])
def test_the_next_request_after_a_removal_is_refused(tmp_path, set_groups):
    async def main():
        settings = AUTHORIZER, *KEY.settings(tmp_path)
        async with real_node.running(tmp_path, *settings, mechanism="OAUTHBEARER") as broker:
            topic = await broker.create_topic(NAME)
            await broker.node.context.controller(commands.CreateAcls((STAFF,)))
            producer = BusyProducer(broker, await broker.connect(), topic)
            consumer = BusyConsumer(broker, await broker.connect(), topic)
            await renew_tokens(broker)
            await set_groups(broker, "staff")
            await producer.become_lent()
            await consumer.become_lent(producer)
            await producer.become_lent()
            await producer.fill(200)
            await set_groups(broker)
            for _ in range(20):
                codes = {(await producer.produce()).error_code, (await consumer.fetch()).error_code}
                assert codes == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}

    asyncio.run(main())
