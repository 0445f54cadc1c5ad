"""A retried batch gets the same response as the original."""

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.wire import batch
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.in_process_cluster import cluster_with_topic


@pytest.mark.virtual_time
async def test_a_retried_batch_is_told_the_append_time_that_is_stored():
    async with cluster_with_topic(1) as cluster:
        context = cluster.nodes[1].context
        new = commands.NewTopic("u", 1, 1, config={"message.timestamp.type": "LogAppendTime"})
        await context.controller(commands.CreateTopics((new,)))
        await cluster.leader("u", [1])
        identity = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
        data = batch.build([batch.Record(None, b"a")], timestamp_ms=1, **identity)
        arguments = (context, context.image.topics["u"], 0, data, -1, 5_000, None)
        first = await context.batch_appender.append(*arguments)
        await virtual_time.advance(2)
        second = await context.batch_appender.append(*arguments)
        assert second.is_duplicate
        assert second.log_append_time_ms == first.log_append_time_ms > 1
