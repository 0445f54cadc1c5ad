"""Words each action as a sentence, and as a command of `quorate` where there is one.

The operator reverts or refuses some changes, so a cluster that it manages gets other wording.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from quorate_broker.core.metadata.next_steps import Remedy, Step
from quorate_broker.shared.config import Settings

SAFE_FACTOR: Final = 3
MORE_SPACE: Final = (Remedy.ENLARGE_DISK, Remedy.FREE_SPACE, Remedy.DELETE_RECORDS)
DEFAULT_THROTTLE: Final = Settings().leader_replication_throttled_rate


class _Wording(NamedTuple):
    text: str
    command: str = ""
    with_operator: str = ""
    """Replaces both the text and the command under the operator."""


_OF_RESOURCE: Final = (
    "of the BrokerTopic for {topic}{likewise}. Only if no BrokerTopic declares that, run {run}."
)
_SET_REPLICAS: Final = f"Set {{number}} as spec.replicas {_OF_RESOURCE}"
_WORDINGS: Final = {
    Remedy.WAIT: _Wording("Wait for the cluster, and stop no broker meanwhile."),
    Remedy.START_BROKER: _Wording(
        "Start {brokers}, or repair the network between the brokers.",
        with_operator="Check the pod and the log of {brokers}, and the network between the pods.",
    ),
    Remedy.RESTART_BROKER: _Wording("Read the log of broker {broker}, and restart that broker."),
    Remedy.START_EMPTY: _Wording(
        "If the disk of broker {broker} is lost, start the broker with an empty disk.",
        with_operator="If the volume of broker {broker} is lost, delete its claim and its pod.",
    ),
    Remedy.REATTACH_DISK: _Wording("If broker {broker}'s former disk exists, start it with that."),
    Remedy.MATCH_DISKS: _Wording(
        "Keep both sets of disks, and choose the set whose records you need. Start every broker "
        "with its disk of that set. For a broker without one, run `quorate retired add ID`, which "
        "keeps its records. Then run `quorate recover` for the topics whose only replica it had."
    ),
    Remedy.LEAVE_OTHER_CLUSTER: _Wording(
        "Copy any records that clients have written to {brokers} in the wrong cluster. Then stop "
        "{brokers}, and keep the data directory. Start again with the right data directory or an "
        "empty one, and with cluster.id set."
    ),
    Remedy.STOP_CLONE: _Wording(
        "Stop one of the two processes of {brokers}, and keep the one with the original disk, "
        "which may have newer records. If that is the refused one and it does not take over by "
        "itself, restart it with clone.takeover.enable=true. To make a clone another broker, give "
        "it an empty data directory and its own node.id.",
        with_operator="An earlier pod of {brokers} may still run, for example after a forced "
        "deletion. Stop it, or shut down its Kubernetes node. The current pod then takes over by "
        "itself.",
    ),
    Remedy.REPAIR_DISK: _Wording("Check and repair the disk and the network of {brokers}."),
    Remedy.REPAIR_NETWORK: _Wording(
        "Check the firewall, the routes and the MTU between {brokers} and the other brokers.",
        with_operator="Check the network policies, the routes and the MTU between the pod of "
        "{brokers} and the other pods.",
    ),
    Remedy.ENLARGE_DISK: _Wording(
        "Enlarge the disk of {brokers}.",
        with_operator="Increase spec.storage.size, or storage.size of the pool of {brokers}.",
    ),
    Remedy.FREE_SPACE: _Wording(
        "Move the files of other programs off the disk.",
        with_operator="If the volume shares its disk, free space on the Kubernetes node.",
    ),
    Remedy.RESCUE_RECORDS: _Wording(
        "Print these records with `quorate retired read {broker} NAME`, and produce those that you "
        "need again.",
        with_operator="Print these records with `kubectl quorate retired CLUSTER read {broker} "
        "NAME`, and produce those that you need again.",
    ),
    Remedy.MOVE_RETIRED: _Wording(
        "Run `quorate retired list`, and save the old records of {brokers} that you need with "
        "`quorate retired read`. You can then delete their files.",
        with_operator="Run `kubectl quorate retired CLUSTER list`, and save the old records of "
        "{brokers} that you need with its command `read`. You can then delete their files.",
    ),
    Remedy.DELETE_RETIRED: _Wording(
        "If you need none of the records in retired/, run {run}.",
        "retired delete {broker}",
        "If you need none of the records in retired/, run `kubectl quorate retired CLUSTER delete "
        "{broker}`.",
    ),
    Remedy.DELETE_RECORDS: _Wording(
        "If you can do without some records, lower a topic's retention.ms, or delete and purge a "
        "topic. After a restore, also unset restore.retention.hold.strict."
    ),
    Remedy.TRUNCATE_LOG: _Wording(
        "If this is the only replica, run {run}, which lists the damaged records, and continues "
        "with all others.",
        "recover",
        "If this is the only replica, run `kubectl quorate recover`, which lists the damaged "
        "records, and continues with all others.",
    ),
    Remedy.HELP_COMPACTION: _Wording(
        "Remove the cause: free disk space on broker {broker}, end the open transaction, or raise "
        "log.cleaner.io.max.bytes.per.second."
    ),
    Remedy.RUN_DEAD_JOBS: _Wording(
        "Run `quorate jobs list GROUP --dead` for the reasons. Correct the cause, and run `quorate "
        "jobs run GROUP --dead --all`. To forget the jobs, use `discard` in place of `run`."
    ),
    Remedy.ACCEPT_DEAD_LETTERS: _Wording(
        "Correct the dead-letter topic, or name another one in the group's setting "
        "errors.deadletterqueue.topic.name. The group then continues by itself."
    ),
    Remedy.RELIEVE_MEMORY: _Wording(
        "Repair or stop these clients, or raise the memory limit of broker {broker}."
    ),
    Remedy.FIT_REPLICAS: _Wording(
        "Raise the memory limit of broker {broker}, or delete a topic that was created by mistake."
    ),
    Remedy.CHECK_REFUSALS: _Wording(
        "Get /topics/TOPIC/refusals from the HTTP Proxy of node {broker} for the reasons. Then "
        "correct the sender or the topic's settings, or add dead_letter_topic to the sender's URL."
    ),
    Remedy.CHECK_PRODUCERS: _Wording(
        "Run `quorate topics refusals TOPIC` for the clients and the reasons. Then correct the "
        "producer, or register its schema."
    ),
    Remedy.RELIEVE_LOOP: _Wording(
        "Reduce that traffic as the sizing reference describes, or limit its clients with the "
        "quota request_percentage or connection_creation_rate. If the event loop lacks CPU time, "
        "give broker {broker} a whole core for it."
    ),
    Remedy.ADD_BROKER: _Wording(
        "Add a broker.", with_operator="Increase spec.replicas, or replicas of a pool."
    ),
    Remedy.SPREAD_BROKERS: _Wording(
        "Run the brokers on at least three Kubernetes nodes. To move a broker, delete its pod, or"
        " replace its volume if that is local to the node."
    ),
    Remedy.SET_RACK: _Wording("Give every broker a rack, and use at least three racks."),
    Remedy.SET_CLOCK: _Wording("Synchronize the clock of {brokers}, for example with NTP."),
    Remedy.END_MAINTENANCE: _Wording(
        "When the work is done, run {run}.", "brokers resume {broker}"
    ),
    Remedy.DECOMMISSION: _Wording(
        "If broker {broker} is gone for good, run {run}.",
        "brokers decommission {broker}",
        "If broker {broker}'s Kubernetes node is gone for good, wait until the cluster reports "
        "VolumeStuck, and run `kubectl quorate unbind CLUSTER --broker {broker}`.",
    ),
    Remedy.RECOMMISSION: _Wording(
        "To keep broker {broker}, run {run}.",
        "brokers recommission {broker}",
        "To keep broker {broker}, set spec.replicas back, or replicas of its pool.",
    ),
    Remedy.RECOVER: _Wording(
        "If most replicas are lost for good, run {run}, which first lists what it would lose.",
        "recover",
        "If most replicas are lost for good, run `kubectl quorate recover`, which first lists "
        "what it would lose.",
    ),
    Remedy.BEGIN_EMPTY: _Wording(
        "If no replica is left, delete the topic or run {run}.",
        "recover --begin-empty {topic}",
        "If no replica is left, delete the topic or add `--begin-empty {topic}`.",
    ),
    Remedy.RAISE_REPLICATION: _Wording(
        "Run {run}{likewise}.", "topics alter {topic} --replicas {number}", _SET_REPLICAS
    ),
    Remedy.LOWER_REPLICATION: _Wording(
        "To do with fewer replicas, run {run}{likewise}.",
        "topics alter {topic} --replicas {number}",
        f"You can do with fewer replicas. {_SET_REPLICAS}",
    ),
    Remedy.LOWER_MIN_IN_SYNC: _Wording(
        "Run {run}{likewise}.",
        "topics alter {topic} --set min.insync.replicas={number}",
        f"Set min.insync.replicas to {{number}} in spec.config {_OF_RESOURCE}",
    ),
    Remedy.UNPIN: _Wording(
        "Run {run}{likewise}.",
        "topics alter {topic} --unset balancer.pinned",
        f"Remove balancer.pinned from spec.config {_OF_RESOURCE}",
    ),
    Remedy.CANCEL_MOVES: _Wording("To give up, send POST /v1/cluster/cancel_reconfigurations."),
    Remedy.RAISE_THROTTLE: _Wording(
        "To copy faster, run {run}.",
        "settings set leader.replication.throttled.rate={rate}",
        "To copy faster, set leader.replication.throttled.rate to {rate} in spec.config.",
    ),
    Remedy.ENABLE_BALANCER: _Wording(
        "Run {run}.", "settings set balancer.mode=on", 'Set spec.balancer.mode to "on".'
    ),
    Remedy.CHOOSE_WRITER: _Wording(
        "If the applications have moved to the other cluster, run `quorate mirror reverse` here. "
        "If the promotion was a mistake, run `quorate mirror follow` there.",
        with_operator="If the applications have moved to the other cluster, reverse the mirror "
        "here. If the promotion was a mistake, let the other cluster's mirror follow again.",
    ),
    Remedy.CHECK_SOURCE: _Wording(
        "Run {run} for the reason. If the source is lost for good, promote the mirror's topics.",
        "mirror status",
        "Read the status of the BrokerMirror for the reason. If the source is lost for good, "
        "promote the mirror's topics.",
    ),
    Remedy.START_FLANKING: _Wording(
        "Start the flanking node and its processors. If the node is gone for good, run `quorate "
        "processors forget ID`."
    ),
    Remedy.CHECK_PROCESSOR: _Wording(
        "Run `quorate processors describe NAME` for the node and the error. Then correct the "
        "cause, or restart a processor that does not respond."
    ),
    Remedy.START_TABLE_WRITER: _Wording(
        "Start a writer with `quorate-broker tables`. If one is running, read its log.",
        with_operator="Set spec.tables, which runs a writer on each flanking node. If it is set, "
        "read the log of the writer's container.",
    ),
    Remedy.CHECK_TABLE: _Wording(
        "Run {run} for the reason, and correct the cause. The table then continues by itself.",
        "tables describe {topic}",
    ),
    Remedy.GIVE_UP_TABLE: _Wording(
        "To do without a table, remove table.enable from its topic. To do without a writer, remove "
        "it from all topics, delete the folders that `quorate tables list -o json` names, and "
        "run `quorate tables forget` for each of them."
    ),
    Remedy.CHECK_STORE: _Wording(
        "Check the object store. Producers can continue while the disks have space."
    ),
    Remedy.TAKE_STORE: _Wording(
        "If no other cluster with this ID uses the store, run {run}.",
        "store take-ownership",
        "If no other cluster with this ID uses the store, set spec.objectStore.takeOwnership.",
    ),
    Remedy.READ_LOG: _Wording("Read the log of {brokers}."),
}


def make(
    settings: Settings,
    action: Remedy,
    brokers: Iterable[int] = (),
    topics: Iterable[str] = (),
    number: int = SAFE_FACTOR,
) -> Step:
    """Return a step. Its command covers the first of `topics`, and `number` is its new value."""
    wording = _WORDINGS[action]
    node_ids = tuple(brokers)
    names = tuple(topics)
    values = {
        "broker": node_ids[0] if node_ids else "ID",
        "brokers": name_brokers(node_ids),
        "topic": names[0] if names else "TOPIC",
        "likewise": f", and likewise for {', '.join(names[1:])}" if names[1:] else "",
        "number": number,
        "rate": max(DEFAULT_THROTTLE, 2 * settings.leader_replication_throttled_rate),
    }
    command = wording.command.format_map(values)
    values["run"] = f"`quorate {command}`"
    if wording.with_operator and settings.pod_info_dir:
        return Step(action, wording.with_operator.format_map(values), node_ids, names)
    return Step(action, wording.text.format_map(values), node_ids, names, tuple(command.split()))


def speed_up(settings: Settings) -> tuple[Step, ...]:
    """Return the step that lifts a throttle, unless the throttle is too high to be the cause."""
    is_low = settings.leader_replication_throttled_rate < DEFAULT_THROTTLE
    return (make(settings, Remedy.RAISE_THROTTLE),) if is_low else ()


def wait(text: str) -> Step:
    return Step(Remedy.WAIT, text)


def name_brokers(node_ids: tuple[int, ...]) -> str:
    if not node_ids:
        return "each broker"
    noun = "brokers" if len(node_ids) > 1 else "broker"
    return f"{noun} {', '.join(map(str, node_ids))}"
