"""The limits of a restart fit each other, and the pod that the operator creates."""

import importlib.resources

import pytest

from quorate_broker.shared.restart_limits import RESTARTS, RestartLimits


def test_the_grace_period_is_the_one_of_a_brokers_pod():
    templates = importlib.resources.files("quorate_operator") / "manifests" / "templates"
    line = f"terminationGracePeriodSeconds: {RESTARTS.grace_period_ms // 1000}\n"
    assert line in (templates / "stateful_set_brokers.yaml.j2").read_text()


def test_a_hand_over_may_not_use_most_of_the_grace_period():
    with pytest.raises(AssertionError, match="half of the grace period"):
        RestartLimits(max_hand_over_ms=40_000)
