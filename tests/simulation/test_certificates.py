"""Both CAs of a cluster change, and at every moment everybody can connect to everybody."""

from __future__ import annotations

import datetime
from typing import Any

import pytest

from quorate_operator.plan.certificates import issuance, rotation
from quorate_operator.runtime.cluster.certificates import CertificateIssuer
from quorate_testkit.operator.certificate_simulation import NAMES, simulate


@pytest.mark.parametrize("seed", range(12))
def test_a_change_of_the_cas_breaks_no_connection_and_ends(seed: int):
    world = simulate(seed)
    assert world.breach == "", "\n".join(world.log)
    assert world.is_settled


@pytest.mark.full
def test_many_changes_of_the_cas_break_no_connection():
    assert [seed for seed in range(12, 400) if simulate(seed).breach] == []


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("lost", [NAMES.cluster_ca, NAMES.brokers_ca])
def test_a_lost_ca_is_replaced_without_breaking_a_connection(lost: str, seed: int):
    world = simulate(seed, lost=lost)
    assert world.breach == "", "\n".join(world.log)
    assert world.is_settled


async def nobody(*_: Any) -> tuple[str, ...]:
    return ()


@pytest.mark.parametrize(
    ("first_seed", "place", "name", "instead"),
    [
        (0, rotation, "find_unconfirmed", lambda *_: ()),
        (10, issuance, "is_published", lambda *_: True),
        (16, CertificateIssuer, "_find_late_users", nobody),
        (0, issuance, "find_overlap", lambda *_: datetime.timedelta()),
    ],
    ids=["brokers", "config map", "users", "time"],
)
@pytest.mark.quick
def test_without_any_one_of_the_confirmations_connections_break(
    first_seed: int, place: Any, name: str, instead: Any, monkeypatch: pytest.MonkeyPatch
):
    """`first_seed`: the one that was found to show it soonest."""
    monkeypatch.setattr(place, name, instead)
    assert any(simulate(first_seed + more).breach for more in range(30))
