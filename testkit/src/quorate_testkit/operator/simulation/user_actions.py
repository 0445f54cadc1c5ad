"""Actions of users: they edit the spec and the child objects, and delete volumes that pods use.

Read next: `faults.py`, for failures of machines, and for when an action is left out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from quorate_operator.manifests.parsing import first_ordinal
from quorate_operator.names import KEPT_LABEL, UNBIND_ANNOTATION
from quorate_testkit.operator.objects import Json
from quorate_testkit.operator.simulation import options
from quorate_testkit.operator.simulation.cluster import (
    NAMESPACE,
    ZONE,
    broker_of,
    is_ready,
    owner_of,
)
from quorate_testkit.operator.simulation.controllers import TOO_MUCH, UNKNOWN_IMAGE
from quorate_testkit.operator.simulation.faults import KEY, Faults
from quorate_testkit.operator.simulation.sharing import NEEDS_RESTART

OUTSIDE: Final[dict[str, Json]] = {
    "nodes": {"port": 9093, "type": "nodeport"},
    "lb": {"port": 9094, "type": "loadbalancer"},
    "names": {"port": 9095, "type": "clusterIP"},
}
SPECS: Final = "controllerrevisions"
CHILDREN: Final = (
    "services",
    "configmaps",
    "poddisruptionbudgets",
    "networkpolicies",
    "horizontalpodautoscalers",
)


class UserActions(Faults):
    """Edits by users, in addition to the failures."""

    def edit(self, **fields: Any) -> bool:
        self.spec.update(fields)
        self.resource["metadata"]["generation"] += 1
        self.cluster.touch("brokerclusters", KEY.name)
        return True

    def calm_down(self) -> None:
        """Ends all faults and reverts the edits that keep the cluster from converging."""
        self.relents()
        if self.spec.get("paused") or self.spec.get("hibernate"):
            self.edit(paused=False, hibernate=False)
        self.asks_for_less_memory()
        if self.spec["version"] == UNKNOWN_IMAGE:
            self.edit(version="1.0")

    # --------------------------------------------------------------------------- the resource

    def changes_the_image(self) -> bool:
        return self.edit(version=self.random.choice(["1.0", "2.0", "3.0"]))

    def asks_for_an_image_that_is_not_there(self) -> bool:
        return self.edit(version=UNKNOWN_IMAGE)

    def changes_the_configuration(self) -> bool:
        """Changes one dynamic setting, and one that needs a restart of the brokers."""
        return self.edit(
            config={
                "num.partitions": str(self.random.randint(1, 3)),
                NEEDS_RESTART: str(self.random.randint(1, 3)),
            }
        )

    def changes_what_is_logged(self) -> bool:
        return self.edit(logging={"level": self.random.choice(["debug", "info"])})

    def opens_or_closes_a_listener(self) -> bool:
        """Adds or removes a listener that is reachable from outside the pods, of each type."""
        name = self.random.choice(list(OUTSIDE))
        open_ones = [one for one in self.spec["listeners"] if one["name"] != name]
        if len(open_ones) == len(self.spec["listeners"]):
            open_ones.append({**OUTSIDE[name], "name": name, "authentication": {"type": "none"}})
        return self.edit(listeners=open_ones)

    def asks_for_racks_or_not(self) -> bool:
        return self.edit(rack=None if self.spec.get("rack") else {"topologyKey": ZONE})

    def wants_policies_or_not(self) -> bool:
        now = self.spec.get("networkPolicy", "Generate")
        return self.edit(networkPolicy="None" if now == "Generate" else "Generate")

    def leaves_the_flanking_to_an_autoscaler(self) -> bool:
        """Enables the autoscaler, until `changes_the_flanking` sets a fixed number again."""
        least = self.random.randint(1, 3)
        limits = {"minReplicas": least, "maxReplicas": 4, "targetCpuUtilization": 50}
        return self.edit(flanking={"autoscaling": limits})

    def has_more_or_less_to_do(self) -> bool:
        self.cluster.work = self.random.randint(0, 5)
        return "autoscaling" in self.spec["flanking"]

    def changes_the_number(self) -> bool:
        number = self.random.choice(options.SIZES)
        return self.edit(replicas=options.enough(number, self.spec["storage"]["type"]))

    def changes_the_flanking(self) -> bool:
        return self.edit(flanking={"replicas": self.random.randint(0, 3)})

    def grows_the_volumes(self) -> bool:
        if self.spec["storage"]["type"] == "ephemeral":
            return False
        size = int(self.spec["storage"]["size"].removesuffix("Gi")) + 1
        return self.edit(storage={**self.spec["storage"], "size": f"{size}Gi"})

    def wants_other_volumes(self) -> bool:
        """Changes the storage class, so each broker gets an empty volume, one after the other."""
        if self.spec["storage"]["type"] == "ephemeral":
            return False
        wanted = {"class": self.random.choice(("slow", "fast")), "replace": "Guided"}
        return self.edit(storage={**self.spec["storage"], **wanted})

    def gives_up_a_stuck_volume(self) -> bool:
        """Runs `kubectl quorate unbind`, in effect, on a broker that is unready but may recover."""
        stuck = [
            claim["metadata"]["uid"]
            for pod in self.cluster.objects("pods")
            if (claim := self.cluster.claim_of(pod)) and not is_ready(pod)
        ]
        if stuck:
            annotations = self.resource["metadata"].setdefault("annotations", {})
            annotations[UNBIND_ANNOTATION] = self.random.choice(stuck)
            self.cluster.touch("brokerclusters", KEY.name)
        return bool(stuck)

    def asks_for_too_much_memory(self) -> bool:
        """Requests 512Gi instead of 512Mi, so the next restarted broker cannot be scheduled."""
        wanted = {"requests": {"memory": TOO_MUCH}}
        return self.spec.get("resources") != wanted and self.edit(resources=wanted)

    def asks_for_less_memory(self) -> bool:
        return bool(self.spec.get("resources")) and self.edit(resources={})

    def changes_the_budget_of_disruptions(self) -> bool:
        return self.edit(disruption={"pdb": self.random.choice(("Auto", "None"))})

    def pauses_or_resumes(self) -> bool:
        return self.edit(paused=not self.spec.get("paused", False))

    def hibernates_or_wakes(self) -> bool:
        if self.spec["storage"]["type"] == "ephemeral":
            return False
        return self.edit(hibernate=not self.spec.get("hibernate", False))

    def asks_for_a_restart(self) -> bool:
        value = str(self.random.random())
        self.resource["metadata"].setdefault("annotations", {})["quorate.dev/restart"] = value
        return self.edit()

    # --------------------------------------------------------------------------- the children

    def scales_the_set_by_hand(self) -> bool:
        """Scales the StatefulSet up, unless hibernated. Scaling down, or into the ids of a pool, is
        at the user's own risk."""
        workload = self.cluster.find("statefulsets", "orders-broker")
        if workload is None or not workload["spec"]["replicas"]:
            return False
        taken = {one["firstNodeId"] for one in self.spec.get("pools", ())}
        taken |= {first_ordinal(one) + 1 for one in self.cluster.objects("statefulsets")}
        if workload["spec"]["replicas"] + 1 in taken:
            return False
        workload["spec"]["replicas"] += 1
        workload["metadata"]["generation"] += 1
        self.cluster.touch("statefulsets", "orders-broker")
        return True

    def deletes_the_set(self) -> bool:
        """Deletes the StatefulSet and so its pods, as a user or a pruning tool would."""
        found = self.cluster.find("statefulsets", "orders-broker")
        if found is None or self.spec["storage"]["type"] == "ephemeral":
            return False
        self.cluster.remove("somebody", ("statefulsets", NAMESPACE, "orders-broker"))
        return True

    def edits_a_child(self) -> bool:
        """Edits a Service with the user's own field manager."""
        found = [one for one in self.cluster.objects("services") if owner_of(one)]
        if not found:
            return False
        name = self.random.choice(found)["metadata"]["name"]
        key = ("services", NAMESPACE, name)
        self.cluster.store.own(key, ("spec", "selector", "quorate.dev/cluster"), "elsewhere")
        return True

    def deletes_a_child(self) -> bool:
        plural = self.random.choice(CHILDREN)
        found = [one for one in self.cluster.objects(plural) if owner_of(one)]
        if found:
            name = self.random.choice(found)["metadata"]["name"]
            self.cluster.remove("somebody", (plural, NAMESPACE, name))
        return bool(found)

    def deletes_the_kept_specs(self) -> None:
        """Deletes the stored specs, which no watch and no metadata list covers."""
        for one in self.kept_specs():
            self.cluster.remove("somebody", (SPECS, NAMESPACE, one["metadata"]["name"]))

    def kept_specs(self) -> list[Json]:
        """Returns the stored specs, without the StatefulSet revisions of the same kind."""
        found = self.cluster.objects(SPECS)
        return [one for one in found if KEPT_LABEL in one["metadata"]["labels"]]

    def deletes_a_pod(self) -> bool:
        found = self.cluster.objects("pods")
        if not found or not self._may_lose_a_pod():
            return False
        name = self.random.choice(found)["metadata"]["name"]
        self.cluster.remove("somebody", ("pods", NAMESPACE, name))
        return True

    def name_pod(self, node_id: int) -> str:
        """Returns the name of a broker's pod, as its volume shows it."""
        found = [
            name.removeprefix("data-") for name in self._list_claims() if broker_of(name) == node_id
        ]
        return max(found, key=len, default=f"orders-broker-{node_id - 1}")

    def _list_claims(self) -> list[str]:
        return [one["metadata"]["name"] for one in self.cluster.objects("persistentvolumeclaims")]

    def loses_a_volume(self) -> bool:
        """Destroys a volume, but only one whose data has replicas elsewhere."""
        members = sorted(self.brokers.members)
        for node_id in self.random.sample(members, k=len(members)):
            pod = self.name_pod(node_id)
            claim = ("persistentvolumeclaims", NAMESPACE, f"data-{pod}")
            is_ours = claim in self.cluster.store.objects and claim not in self.cluster.foreign
            if is_ours and self.brokers.bears_the_loss_of(node_id):
                self.brokers.lose(node_id)
                self.cluster.store.delete(claim)
                if self.cluster.find("pods", pod):
                    self.cluster.remove("somebody", ("pods", NAMESPACE, pod))
                return True
        return False


Deed = Callable[[UserActions], bool]
DEEDS: Final[tuple[Deed, ...]] = (
    UserActions.changes_the_image,
    UserActions.changes_the_configuration,
    UserActions.changes_what_is_logged,
    UserActions.opens_or_closes_a_listener,
    UserActions.asks_for_racks_or_not,
    UserActions.wants_policies_or_not,
    UserActions.leaves_the_flanking_to_an_autoscaler,
    UserActions.has_more_or_less_to_do,
    UserActions.changes_the_number,
    UserActions.changes_the_number,
    UserActions.changes_the_flanking,
    UserActions.grows_the_volumes,
    UserActions.wants_other_volumes,
    UserActions.gives_up_a_stuck_volume,
    UserActions.asks_for_too_much_memory,
    UserActions.asks_for_less_memory,
    UserActions.asks_for_less_memory,
    UserActions.changes_the_budget_of_disruptions,
    UserActions.pauses_or_resumes,
    UserActions.hibernates_or_wakes,
    UserActions.asks_for_a_restart,
    UserActions.scales_the_set_by_hand,
    UserActions.edits_a_child,
    UserActions.deletes_a_child,
    UserActions.deletes_the_set,
    UserActions.deletes_a_pod,
    UserActions.loses_a_volume,
    UserActions.crashes_a_broker,
    UserActions.crashes_a_broker,
    UserActions.cuts_a_broker_off,
    UserActions.loses_a_node,
    UserActions.cuts_a_kubelet_off,
    UserActions.drains_a_node,
    UserActions.hides_a_zone,
    UserActions.holds_a_pod,
    UserActions.takes_a_name,
    UserActions.stops_an_operator_for_a_while,
    UserActions.kills_an_operator,
    UserActions.stops_the_api_for_a_while,
    UserActions.answers_with_errors_for_long,
    UserActions.deletes_a_namespace,
    UserActions.stalls_a_watch,
    UserActions.ends_a_watch,
    UserActions.loses_a_watch,
)
LATER: Final[tuple[Deed, ...]] = (
    UserActions.asks_for_an_image_that_is_not_there,
    UserActions.takes_a_name_near_pods,
    UserActions.takes_a_name_near_pods,
)
"""Actions that only every fifth seed draws."""
