"""The law of the condition `Stalled`, checked with a person who acts only on that condition.

1. A cluster that does not converge becomes Stalled.
2. A cluster that is Stalled does not converge while the person does nothing.
3. Stalled describes the current generation, so a corrected spec is never Stalled.
4. Doing what the message says ends it. The person reads nothing but the message.

A seed makes a few changes and causes a few failures that last. Unlike in `world.py`, nothing
repairs them unasked.
"""

from __future__ import annotations

import asyncio
import dataclasses
import random
import re
from collections.abc import Callable, Sequence
from typing import Final

from quorate_operator.names import UNBIND_ANNOTATION
from quorate_testkit.operator.objects import Json, ObjectKey
from quorate_testkit.operator.simulation import pools
from quorate_testkit.operator.simulation.brokers import NOBODY, Group
from quorate_testkit.operator.simulation.cluster import NAMESPACE, list_brokers, now_s
from quorate_testkit.operator.simulation.containers import CRASHING_SETTING
from quorate_testkit.operator.simulation.controllers import OVER_QUOTA, UNKNOWN_CLASS
from quorate_testkit.operator.simulation.faults import KEY
from quorate_testkit.operator.simulation.options import Options
from quorate_testkit.operator.simulation.sharing import UNKNOWN_SETTING
from quorate_testkit.operator.simulation.user_actions import Deed, UserActions
from quorate_testkit.operator.simulation.world import CALM_S, Report, World, play

LOOK_S: Final = 10.0
REACTION_S: Final = 90.0
"""The time for a repair outside the spec to show in the status. An edit of the spec gets none."""
MAX_REMEDIES: Final = 8
ENOUGH: Final = "30Gi"
"""A size of the volumes that ends `fills_the_disks`."""
TIMEOUTS: Final = {
    "updateStrategy": {"timeoutPerNode": "2m"},
    "scaling": {"timeout": "3m", "keepAddresses": "5s"},
}
"""Shorter than the defaults, because a blocked operation costs a pass every two seconds."""
PATIENCE_S: Final = (60.0, 60.0, 200.0)
"""How long the person leaves a Stalled cluster alone. The longest time exceeds the timeouts."""


def exceeds_the_quota(user: UserActions) -> bool:
    return user.edit(resources=OVER_QUOTA)


def strands_a_broker(user: UserActions) -> bool:
    """Cordons the node that holds the last broker's volume, and deletes the pod."""
    name = user.name_pod(max(user.brokers.members))
    pod = user.cluster.find("pods", name)
    if pod is None or "nodeName" not in pod["spec"]:
        return False
    user.cluster.nodes[pod["spec"]["nodeName"]].cordoned = True
    user.cluster.remove("somebody", ("pods", NAMESPACE, name))
    return True


def creates_an_unreplicated_topic(user: UserActions) -> bool:
    first = min(user.brokers.members)
    user.brokers.groups["kafka/single/0"] = Group([first], {first}, 1)
    return True


def raises_the_factors(user: UserActions) -> bool:
    for path in user.brokers.groups:
        user.brokers.set_factor(path, 3)
    return True


def shrinks_with_its_topics(user: UserActions) -> bool:
    """Scales to one broker. The factors follow later, as those of BrokerTopics do."""

    def lower() -> None:
        for path in user.brokers.groups:
            user.brokers.set_factor(path, 1)

    asyncio.get_running_loop().call_later(LOOK_S, lower)
    return user.edit(replicas=1)


def asks_for_unknown_racks(user: UserActions) -> bool:
    for node in user.cluster.nodes.values():
        user.cluster.label(node, zone=False)
    return user.asks_for_racks_or_not()


def misspells_a_setting(user: UserActions) -> bool:
    user.cluster.expects_refusals = True
    return user.edit(config={UNKNOWN_SETTING: "1", "num.partitions": "2"})


def sets_a_fatal_setting(user: UserActions) -> bool:
    return user.edit(config=user.spec.get("config", {}) | {CRASHING_SETTING: "nowhere"})


def restarts_a_container(user: UserActions) -> bool:
    """Ends a running broker, when earlier changes have had time to reach the first pod."""

    def crash() -> None:
        for one in [one for one in user.brokers.processes.values() if one.up][:1]:
            user.brokers.crash(one.node_id, LOOK_S)

    asyncio.get_running_loop().call_later(REACTION_S / 2, crash)
    return True


def fills_the_disks(user: UserActions) -> bool:
    user.brokers.needed_bytes = 20 << 30
    return True


def fills_growing_disks(user: UserActions) -> bool:
    return _fill_up_to(user, ENOUGH)


def outgrows_the_maximum(user: UserActions) -> bool:
    return _fill_up_to(user, "15Gi")


def _fill_up_to(user: UserActions, maximum: str) -> bool:
    return user.edit(storage=user.spec["storage"] | {"maxSize": maximum}) and fills_the_disks(user)


def grows_fixed_volumes(user: UserActions) -> bool:
    user.cluster.allows_expansion = False
    user.cluster.expects_refusals = True
    return user.grows_the_volumes()


def misspells_the_class_of_a_pool(user: UserActions) -> bool:
    return pools.moves_to_a_new_pool(user, **{"class": UNKNOWN_CLASS})


def moves_to_a_small_pool(user: UserActions) -> bool:
    """The replicas fit only when a volume has grown."""

    def measure(_: str, key: ObjectKey, found: Json) -> None:
        if key[0] == "persistentvolumeclaims" and _read_capacity(found) == ENOUGH:
            user.brokers.departures.missing_bytes = 0

    user.brokers.departures.missing_bytes = 20 << 30
    user.cluster.store.watchers.append(measure)
    return pools.moves_to_a_new_pool(user)


def _read_capacity(claim: Json) -> str:
    return str(claim.get("status", {}).get("capacity", {}).get("storage", ""))


def brings_a_pool_back_with_another_class(user: UserActions) -> bool:
    def ask_for(*classes: str) -> bool:
        return user.edit(pools=[pools.build("fast", 1, **{"class": one}) for one in classes])

    asyncio.get_running_loop().call_later(REACTION_S / 3, ask_for)
    asyncio.get_running_loop().call_later(REACTION_S - LOOK_S, ask_for, "nvme")
    return ask_for("ssd")


def delays_new_pods(user: UserActions) -> bool:
    """Leaves no room for pods for two minutes, as when an autoscaler has to add machines."""

    def cordon(is_cordoned: bool) -> None:
        for node in user.cluster.nodes.values():
            node.cordoned = is_cordoned

    cordon(True)
    asyncio.get_running_loop().call_later(120.0, cordon, False)
    return True


POOL_DEEDS: Final[tuple[Deed, ...]] = (
    misspells_the_class_of_a_pool,
    pools.moves_to_a_new_pool,
    pools.removes_a_pool,
    pools.renames_a_pool,
    pools.changes_a_pool,
    pools.empties_the_default_pool,
)
"""Every fifth seed begins with a pool, and adds one of these actions to the others."""
DEEDS: Final[tuple[Deed, ...]] = (
    misspells_a_setting,
    sets_a_fatal_setting,
    fills_the_disks,
    fills_growing_disks,
    outgrows_the_maximum,
    grows_fixed_volumes,
    exceeds_the_quota,
    strands_a_broker,
    creates_an_unreplicated_topic,
    raises_the_factors,
    shrinks_with_its_topics,
    asks_for_unknown_racks,
    UserActions.asks_for_too_much_memory,
    UserActions.asks_for_an_image_that_is_not_there,
    UserActions.changes_the_image,
    UserActions.changes_the_configuration,
    UserActions.changes_the_number,
    UserActions.opens_or_closes_a_listener,
    UserActions.grows_the_volumes,
    UserActions.wants_other_volumes,
    UserActions.loses_a_node,
    UserActions.holds_a_pod,
    UserActions.takes_a_name,
    UserActions.crashes_a_broker,
    UserActions.kills_an_operator,
)


class Person:
    """Watches the condition, follows its advice, and checks the law."""

    def __init__(self, world: World) -> None:
        self._world, self._user = world, world.user_actions
        self._counts_from_s = 0.0
        self._claimed = ""
        """A message that has asked for a person since the person last acted."""
        world.cluster.store.watchers.append(self._changed)

    async def attend(self, deeds: Sequence[Deed]) -> None:
        world = self._world
        self._user.edit(**TIMEOUTS)
        await world.rest()
        for deed in deeds:
            await asyncio.sleep(world.random.uniform(5, 15))
            if deed(self._user):
                world.note(deed.__name__)
                self._claimed = ""
        for _ in range(MAX_REMEDIES):
            message = await self._wait_until_needed()
            if not message:
                if self._claimed:
                    world.laws.broken(f"it converged by itself, but was Stalled: {self._claimed}")
                return
            self._follow(message)
        world.laws.broken(f"following the advice does not end Stalled: {self._read()}")

    def _changed(self, _: str, key: ObjectKey, __: Json) -> None:
        if key[0] == "brokerclusters" and now_s() >= self._counts_from_s:
            self._claimed = self._claimed or self._read()

    def _read(self) -> str:
        """Returns the message of Stalled if Helm or Flux would fail the release now."""
        resource = self._user.resource
        status = resource.get("status", {})
        if status.get("observedGeneration") != resource["metadata"]["generation"]:
            return ""
        found = (one for one in status["conditions"] if one["type"] == "Stalled")
        return next((str(one["message"]) for one in found if one["status"] == "True"), "")

    async def _wait_until_needed(self) -> str:
        """Returns the message of a lasting stall, or "" once the cluster has converged."""
        world, deadline_s = self._world, now_s() + CALM_S
        await asyncio.sleep(REACTION_S)
        while now_s() < deadline_s:
            if message := self._read():
                self._claimed = message
                await asyncio.sleep(world.random.choice(PATIENCE_S))
                if message := self._read():
                    return message
            elif not (self._user.resource["status"].get("blockedBy") or world.unfinished()):
                return ""
            await asyncio.sleep(LOOK_S)
        world.laws.broken(f"it does not converge, and is not Stalled: {world.unfinished()}")
        return ""

    def _follow(self, message: str) -> None:
        user, generation = self._user, self._user.resource["metadata"]["generation"]
        remedies: dict[str, Callable[[str], object]] = {
            r"Set another version": lambda _: user.edit(version="1.0"),
            r"exceeded quota|Insufficient memory": lambda _: user.edit(resources={}),
            r"[Rr]aise replicas again": self._restore_brokers,
            r"cannot get its node IDs[^;]*Undo the change": self._restore_brokers,
            r"replace that pool in the spec": self._replace_pool,
            r"Scale to three brokers": lambda _: (
                len(list_brokers(user.spec)) < 3 and user.edit(replicas=3)
            ),
            r"\S+(?= cannot run on [^;]*kubectl quorate unbind)": self._unbind,
            r"kafka/\S+(?= has [^;]*raise the replication factor)": self._replicate_or_delete,
            r"its finalizers are removed": lambda _: user.lets_pods_go(),
            r"delete the object": lambda _: user.strangers.leave(),
            r"(?<=node )\S+(?= has no label)": self._label,
            r"\S+(?=: unknown setting. Correct or remove)": self._remove_setting,
            r"crashes with the new configuration": lambda _: self._remove_setting(CRASHING_SETTING),
            r"Increase storage.size, or storage.maxSize if it is set": self._enlarge,
            r"which you have to restore first": self._restore_brokers,
            r"(?<=\(in pool )\w+": self._enlarge_pool,
            r"(?<=raise storage.size of pool )\w+": self._enlarge_pool,
            r"(?<=retained volume )\S+(?=[^;]*Delete that claim)": self._delete_claim,
            r"Allow the expansion": lambda _: setattr(user.cluster, "allows_expansion", True),
        }
        self._world.note(f"the person reads: {message}")
        steps = [(do, it) for words, do in remedies.items() for it in re.findall(words, message)]
        if not steps:
            self._world.laws.broken(f"Stalled does not say what to do: {message}")
        self._counts_from_s = now_s() + REACTION_S
        for do, subject in steps:
            do(subject)
        self._world.saw("a remedy")
        if user.resource["metadata"]["generation"] == generation + len(steps):
            self._counts_from_s = 0.0
        self._claimed = ""

    def _restore_brokers(self, _: str) -> None:
        """Asks for the brokers that run, as the status lists them."""
        status = self._user.resource["status"]
        running = [one for one in status.get("pools", ()) if one["effectiveReplicas"]]
        known = {one["name"]: one for one in self._user.spec.get("pools", ())}
        restored = [
            (known.get(one["name"]) or pools.build(one["name"], 0))
            | {"replicas": one["effectiveReplicas"]}
            for one in running
        ]
        self._user.edit(replicas=status["effectiveReplicas"], pools=restored)

    def _replace_pool(self, _: str) -> None:
        self._user.edit(pools=[pools.build("large", 3) | {"name": "new", "firstNodeId": 31}])

    def _remove_setting(self, name: str) -> None:
        config = self._user.spec["config"]
        self._user.edit(config={key: text for key, text in config.items() if key != name})

    def _enlarge(self, _: str) -> None:
        storage = self._user.spec["storage"]
        self._user.edit(storage=storage | {"maxSize" if "maxSize" in storage else "size": ENOUGH})

    def _enlarge_pool(self, name: str) -> None:
        enlarged = [
            one | {"storage": one["storage"] | {"size": ENOUGH}} if one["name"] == name else one
            for one in self._user.spec["pools"]
        ]
        self._user.edit(pools=enlarged)

    def _delete_claim(self, name: str) -> None:
        self._world.cluster.remove("somebody", ("persistentvolumeclaims", NAMESPACE, name))

    def _unbind(self, pod: str) -> None:
        """Replaces the volume. Without a majority, only the first advice helps."""
        if self._world.brokers.leader == NOBODY:
            self._user.brings_nodes_back()
            return
        claim = self._world.cluster.find("persistentvolumeclaims", f"data-{pod}")
        assert claim is not None
        self._user.resource["metadata"]["annotations"][UNBIND_ANNOTATION] = claim["metadata"]["uid"]
        self._world.cluster.touch("brokerclusters", KEY.name)

    def _replicate_or_delete(self, path: str) -> None:
        brokers = self._world.brokers
        if brokers.groups[path].leader in brokers.alive() and len(brokers.members) >= 3:
            brokers.set_factor(path, 3)
        else:
            del brokers.groups[path]

    def _label(self, node: str) -> None:
        self._world.cluster.label(self._world.cluster.nodes[node], zone=True)


def run(seed: int, write_line: Callable[[str], None] | None = None) -> Report:
    """Runs one seed."""
    dice = random.Random(f"stalls {seed}")
    options = Options(partitions=3, copies=dice.choice(((3,), (1, 3))), nodes=6)
    if seed % 5 == 4:
        options = dataclasses.replace(options, replicas=1, pool=2)
    deeds = dice.sample(DEEDS, dice.randint(1, 3))
    if options.pool:
        deeds.insert(dice.randint(0, len(deeds)), dice.choice(POOL_DEEDS))
    world = World(seed, options)
    world.write_line = write_line or world.write_line
    return play(world, Person(world).attend(deeds))
