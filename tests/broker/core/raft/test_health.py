"""The factor by which overloaded brokers extend Raft's timeouts."""

import pytest

from quorate_broker.core.raft.health import BrokerHealth
from quorate_broker.shared.restart_limits import RESTARTS


@pytest.mark.parametrize(("delay_ms", "factor"), [(-1, 1), (49, 1), (50, 2), (150, 4), (9_000, 8)])
def test_the_factor_grows_with_a_lasting_delay(delay_ms, factor):
    health = BrokerHealth()
    health.record_delay(delay_ms, 0)
    assert health.timeout_factor == 1
    health.record_delay(delay_ms, 100)
    assert health.timeout_factor == health.own_factor == factor


def test_the_factor_of_another_broker_is_limited_decays_and_is_not_announced():
    health, factors = BrokerHealth(), []
    health.require_factor(1_000, 0)
    for step in range(5):
        health.record_delay(0, step * RESTARTS.factor_decay_ms)
        factors.append(health.timeout_factor)
        assert health.own_factor == 1
    assert factors == [RESTARTS.max_factor, 4, 2, 1, 1]


def test_heartbeats_slow_down_only_after_the_other_brokers_know_the_factor():
    health = BrokerHealth()
    health.require_factor(8, 0)
    health.record_delay(0, RESTARTS.announce_ms - 1)
    assert health.heartbeat_factor == 1
    health.record_delay(0, RESTARTS.announce_ms)
    assert health.heartbeat_factor == 4
