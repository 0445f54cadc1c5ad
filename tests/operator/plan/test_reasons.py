"""Every reason for waiting or for a restart is documented, and so is every metric."""

from __future__ import annotations

import typing
from pathlib import Path

import pytest
from prometheus_client import Counter, Gauge, Histogram

from quorate_operator import metrics
from quorate_operator.plan.actions import Call
from quorate_operator.plan.blocked import MESSAGES, Blocked, Reason
from quorate_operator.plan.rollout.outdated import RestartReason

REFERENCE = Path(__file__).parents[3] / "docs" / "reference"
CONDITIONS = (REFERENCE / "conditions.md").read_text(encoding="utf-8")
METRICS = (REFERENCE / "metrics.md").read_text(encoding="utf-8")


@pytest.mark.parametrize("reason", Reason)
def test_every_reason_for_waiting_has_a_message_and_documentation(reason):
    assert reason in MESSAGES
    assert Blocked(reason, "x").sentence
    rows = [line for line in CONDITIONS.splitlines() if line.startswith("|")]
    assert any(reason.value in row for row in rows), f"{reason} is missing in conditions.md"


@pytest.mark.parametrize("why", RestartReason)
def test_every_reason_for_a_restart_is_documented(why):
    assert why.value in CONDITIONS


def test_every_metric_is_documented_with_its_labels():
    """For calls to brokers also every value of the label, because users aggregate by it."""
    rows = {
        line.split("`")[1]: line.split("|")
        for line in METRICS.splitlines()
        if line.startswith("| `quorate_operator_")
    }
    own = [one for one in vars(metrics).values() if isinstance(one, Counter | Gauge | Histogram)]
    named = {_name(one): one for one in own}
    assert named.keys() == rows.keys()
    for name, one in named.items():
        assert all(label in rows[name][3] for label in one._labelnames), name
    calls = rows["quorate_operator_broker_calls_total"][3]
    assert all(call.__name__ in calls for call in typing.get_args(Call))


def _name(metric):
    (described,) = metric.describe()
    return f"{described.name}_total" if described.type == "counter" else described.name
