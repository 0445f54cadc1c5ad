"""The metrics of the balancer, and of the traffic that it measures."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from quorate_broker.features.balancing.counters import BalancerCounters
from quorate_broker.features.balancing.rules.status import Goal


def collect(counters: BalancerCounters) -> Iterator[Metric]:
    doc = "Bytes of records that this broker has received from the topic's producers"
    received = CounterMetricFamily("quorate_topic_bytes_in", doc, labels=("topic",))
    doc = "Bytes of records that this broker has sent to the topic's consumers"
    sent = CounterMetricFamily("quorate_topic_bytes_out", doc, labels=("topic",))
    for topic, bytes_in, bytes_out in counters.topics:
        received.add_metric((topic,), bytes_in)
        sent.add_metric((topic,), bytes_out)
    doc = "Bytes per second that clients write and read, for this broker's ten busiest partitions"
    labels = ("topic", "partition")
    busiest = GaugeMetricFamily("quorate_partition_bytes_per_second", doc, labels=labels)
    for rate in counters.busiest:
        busiest.add_metric((rate.topic, str(rate.partition)), round(rate.bytes_in + rate.bytes_out))
    doc = "Moves that the balancer has started while this broker was the cluster leader"
    moves = CounterMetricFamily("quorate_balancer_moves", doc, labels=("goal",))
    doc = "Number of problems that the balancer cannot solve. Only the cluster leader counts them"
    problems = GaugeMetricFamily("quorate_balancer_problems", doc, labels=("goal",))
    for goal in Goal:
        moves.add_metric((goal.value,), counters.moves.get(goal, 0))
        problems.add_metric((goal.value,), counters.problems.get(goal, 0))
    yield from (received, sent, busiest, moves, problems)
