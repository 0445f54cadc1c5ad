"""Shows that the law of `stalls.py` works: each mutation removes one rule of the operator."""

from quorate_operator.plan.membership import advice, scaling
from quorate_operator.plan.objects import revision_files
from quorate_operator.plan.rollout import restart_safety
from quorate_operator.plan.status import progress
from quorate_operator.plan.status import stalls as rules
from quorate_operator.plan.volumes import drained_claims, volumes
from quorate_operator.runtime.cluster import executor
from quorate_testkit.operator.simulation.mutations import Patch


def replaced_pods_count_as_stalled(patch: Patch) -> None:
    patch.setattr(rules, "_is_being_replaced", lambda *_: False)


def a_change_of_factors_gets_no_time(patch: Patch) -> None:
    patch.setattr(rules, "FACTOR_CHANGE_S", -1)


def waiting_moves_block_restarts(patch: Patch) -> None:
    patch.setattr(restart_safety, "_without_waiting_moves", lambda survey, _: survey)


def a_refused_setting_gets_no_advice(patch: Patch) -> None:
    patch.setattr(executor, "CONFIG_ADVICE", "")


def a_refused_expansion_gets_no_advice(patch: Patch) -> None:
    patch.setattr(executor, "EXPANSION_ADVICE", "")


def grown_volumes_are_overlooked(patch: Patch) -> None:
    patch.setattr(rules, "_find_grown_pods", lambda *_: [])


def running_pods_get_the_new_file(patch: Patch) -> None:
    patch.setattr(revision_files, "separate", lambda _, desired, _render: desired)


def unbound_claims_are_overlooked(patch: Patch) -> None:
    patch.setattr(volumes, "find_unbound_claim", lambda *_: None)


def advice_names_no_pool(patch: Patch) -> None:
    patch.setattr(advice, "name_field", lambda _, field: f"spec.{field}")


def drained_claims_block_nothing(patch: Patch) -> None:
    patch.setattr(drained_claims, "find_blockers", lambda _: ())


def joining_brokers_are_overlooked(patch: Patch) -> None:
    patch.setattr(scaling, "find_joining_brokers", lambda _: [])


def unmet_conditions_do_not_stall(patch: Patch) -> None:
    patch.setattr(progress, "_UNMET", ())
