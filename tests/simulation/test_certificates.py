"""Both CAs of a cluster change, and at every moment everybody can connect to everybody."""

from __future__ import annotations

import asyncio
import datetime

import pytest

from quorate_testkit.operator.certificate_simulation import NAMES, OVERLAP, World, simulate
from quorate_testkit.operator.simulation import certificate_mutations as mutations
from quorate_testkit.scenarios import SEED, catches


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


def rotate_with_late(event: str, late_round: datetime.timedelta = OVERLAP / 3) -> None:
    world = World(SEED)
    asyncio.run(world.run_in_rounds(event, late_round))
    assert not world.breach, world.breach
    assert world.is_settled


@catches({mutations.brokers_are_not_awaited: "refuses"}, pytest.mark.quick)
def test_a_rotation_waits_for_the_brokers():
    rotate_with_late("restart")


@catches({mutations.the_config_map_is_not_awaited: "client 1 refuses"}, pytest.mark.quick)
def test_a_rotation_waits_for_the_config_map():
    rotate_with_late("config map")


@catches({mutations.users_are_not_awaited: "client 0"}, pytest.mark.quick)
def test_a_rotation_waits_for_the_secrets_of_users():
    rotate_with_late("users")


@catches({mutations.clients_get_no_time: "refuses"}, pytest.mark.quick)
def test_a_rotation_waits_for_the_clients_to_reload():
    rotate_with_late("client", datetime.timedelta(hours=1))
