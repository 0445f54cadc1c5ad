"""Forms exactly one cluster from brokers with empty disks.

The genesis is the record that forms a cluster. It has the cluster id and the initial voters. The
seeds are the brokers listed in the `seeds` setting. A broker requests the state of the seeds, of
the members that it remembers, and of all brokers that call it. It then makes one of these
transitions:

    state     condition                                        next state
    empty     all seeds are empty and have the same seed       prepared (syncs a new genesis)
              list, no cluster calls any of them, and
              this broker has the lowest id
    empty     a seed has a genesis that lists this disk        prepared (syncs that genesis)
    prepared  all seeds have this genesis, or a seed that      formed (the broker may vote)
              has it is already formed
    empty     a member has a genesis without this disk         asks to join that cluster
    copied    the original disk is connected to a member       waits
    copied    brokers with original disks are a majority       formed (the broker has moved)
    copied    brokers with original disks are not a majority   formed (the cluster is a copy)

The genesis lists the node id and incarnation (the random id of the disk) of every voter. A broker
syncs its incarnation to disk before it reports the incarnation to other seeds. A seed that loses
its disk gets a new incarnation, which the genesis does not list. As a result, if two of three
brokers lose their disks, the third broker waits, and the two empty brokers do not form a new
cluster. No broker votes before every seed has synced the genesis. An empty disk with a configured
cluster id (`cluster.id`) never forms a cluster; it only joins the cluster with that id.

A new broker, or a broker that has lost its disk, is not in the genesis and asks the cluster to
admit it. The metadata Raft group decides on the admission, which therefore needs a quorum
(`members`). The broker stores the genesis like the other brokers, and initially replicates the
metadata log as a learner (a non-voting replica).

The state `copied` means that a member's data directory is a copy, or is known to be outdated. The
member always continues with that directory, and `runtime.membership.copies` decides how far it is
trusted. If the original disks are not a majority, the whole cluster counts as a copy. This happens
in a cluster of one or two brokers, or if at least half of the disks are copies.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from quorate_broker.core.metadata.records import Member


class Phase(enum.StrEnum):
    EMPTY = "empty"
    PREPARED = "prepared"
    FORMED = "formed"
    COPIED = "copied"


class Ancestor(msgspec.Struct, frozen=True):
    """A cluster whose backup of the time `cut_ms` was restored."""

    cluster_id: str
    cut_ms: int
    is_partial: bool
    """Whether only some topics were restored."""


class Difference(msgspec.Struct, frozen=True):
    """A way in which a restored cluster differs. `kind` is a key of `core.inventory`."""

    kind: str
    text: str


class TieredTail(msgspec.Struct, frozen=True):
    """The ranges of offsets that tiered storage has of a partition after its end in the backup."""

    topic_id: str
    index: int
    ranges: tuple[tuple[int, int], ...]
    leader_epoch: int
    """The leader epoch of the last record."""


class RestorePlan(msgspec.Struct, frozen=True, kw_only=True):
    """The backup that a cluster starts from, and all inputs on which its founders must agree."""

    backup: str
    contents_sha256: str
    cut_ms: int
    wall_ms: int
    """The time at which the restore began."""
    topics: tuple[str, ...]
    """The topics to restore. If it is empty, all topics are restored."""
    racks: tuple[tuple[int, str], ...]
    settings: tuple[tuple[str, str], ...]
    """The cluster-wide settings of the first seed, which override those in the backup."""
    has_bootstrap_users: bool
    has_object_store: bool = False
    """Whether the old records of tiered topics are restored into the store instead of to disks."""
    uploads_all: bool = False
    """Whether their newer records go there too, because the disks are small."""
    ancestors: tuple[Ancestor, ...] = ()
    warning: str = ""
    brokers: int = 0
    """The number of seeds, and of other brokers that were waiting to join."""
    tiered_tails: tuple[TieredTail, ...] = ()
    """The records that are restored from tiered storage, in addition to the backup."""
    applications: tuple[str, ...] = ()
    """The Kafka Streams applications whose changelogs get new offsets."""
    differences: tuple[Difference, ...] = ()


class Genesis(msgspec.Struct, frozen=True, omit_defaults=True):
    """The id and the initial voters of a cluster."""

    cluster_id: str
    voters: tuple[Member, ...]
    restore: RestorePlan | None = None


class SeedState(msgspec.Struct, frozen=True):
    """The state that one seed reports. `seeds` are the node ids of its seed list.

    `resumed` means that the seed has taken over a copied data directory (`TakeOver`) and has not
    restarted since. The other seeds still count this seed's disk as a copy. `connected` lists the
    disks of the brokers that the seed is connected to. `called_by` is the id of a cluster whose
    members have connected to the seed, and `is_listening` means that it is too early to know.
    """

    node_id: int
    incarnation: str
    phase: Phase
    genesis: Genesis | None
    seeds: tuple[int, ...]
    resumed: bool = False
    connected: tuple[Member, ...] = ()
    called_by: str = ""
    is_listening: bool = False


@dataclass(frozen=True, slots=True)
class Propose:
    """Create a genesis with these voters, and sync it to disk."""

    voters: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class Adopt:
    """Sync this genesis, which another seed holds, to disk."""

    genesis: Genesis


@dataclass(frozen=True, slots=True)
class Form:
    """Store the state `formed` and start voting, because all seeds have the genesis."""


@dataclass(frozen=True, slots=True)
class TakeOver:
    """Continue with the copied data directory, in a cluster that may be a copy as a whole."""


@dataclass(frozen=True, slots=True)
class Resume:
    """Continue with the copied data directory, beside brokers that have their original disks."""


@dataclass(frozen=True, slots=True)
class Wait:
    """The broker has to wait; `reason` is logged. With `is_stuck`, waiting alone may not help."""

    reason: str
    is_stuck: bool = False


@dataclass(frozen=True, slots=True)
class RequestJoin:
    """Ask one of these members to admit this broker to the cluster."""

    genesis: Genesis
    members: tuple[int, ...]


Step = Propose | Adopt | Form | RequestJoin | TakeOver | Resume | Wait


def next_step(
    me: SeedState,
    others: Sequence[SeedState],
    expected_cluster_id: str,
    members: Sequence[int] = (),
) -> Step:
    """Chooses the next step of cluster formation from the answers of the other brokers.

    `members` are the brokers that the disk remembers. A copy passes its original's incarnation in
    `me`.
    """
    if me.phase is Phase.EMPTY:
        return _join(me, others, expected_cluster_id) or _begin(me, others, expected_cluster_id)
    assert me.genesis is not None
    if me.phase is Phase.COPIED:
        return _from_copy(me, me.genesis, others, {me.node_id, *(members or me.seeds)})
    if any(o.phase is Phase.FORMED and o.genesis == me.genesis for o in others):
        return Form()
    prepared = {me.node_id, *(o.node_id for o in others if o.genesis == me.genesis)}
    late = {voter.node_id for voter in me.genesis.voters} - prepared
    if late:
        return Wait(
            f"seeds {sorted(late)} have not stored the initial membership of cluster "
            f"{me.genesis.cluster_id} yet"
        )
    return Form()


def _from_copy(me: SeedState, found: Genesis, others: Sequence[SeedState], every: set[int]) -> Step:
    same_cluster = [other for other in others if other.genesis == found]
    if any(Member(me.node_id, me.incarnation) in other.connected for other in same_cluster):
        return Wait(
            f"this data directory is a copy, and broker {me.node_id} still runs with the original: "
            "stop one of the two"
        )
    copies = {
        me.node_id,
        *(o.node_id for o in same_cluster if o.phase is Phase.COPIED or o.resumed),
    }
    originals = every - copies
    has_cluster = any(other.phase is Phase.FORMED for other in same_cluster)
    if not has_cluster:
        originals -= {other.node_id for other in others if other.phase is Phase.EMPTY}
    if 2 * len(originals) <= len(every):
        return TakeOver()
    if has_cluster:
        return Resume()
    return Wait(
        f"this data directory is a copy, and needs a response from one of brokers "
        f"{sorted(originals)}: start them, with empty disks if their disks are lost"
    )


def _join(me: SeedState, others: Sequence[SeedState], expected_cluster_id: str) -> Step | None:
    """The step of an empty disk if another broker has a genesis."""
    clusters = {o.genesis.cluster_id: o.genesis for o in others if o.genesis is not None}
    if not clusters:
        return None
    if expected_cluster_id not in ("", *clusters):
        return Wait(
            f"the seeds belong to cluster {min(clusters)}, but this broker is configured "
            f"to join {expected_cluster_id}",
            is_stuck=True,
        )
    if len(clusters) > 1 and not expected_cluster_id:
        return Wait(
            f"the other brokers belong to the clusters {', '.join(sorted(clusters))}: set "
            "cluster.id to the one that this broker must join",
            is_stuck=True,
        )
    found = clusters[expected_cluster_id or min(clusters)]
    if Member(me.node_id, me.incarnation) in found.voters:
        return Adopt(found)
    formed = [o.node_id for o in others if o.phase is Phase.FORMED and o.genesis == found]
    if formed:
        return RequestJoin(found, tuple(formed))
    return Wait(
        f"cluster {found.cluster_id} is being formed with another disk of broker "
        f"{me.node_id}; this empty disk (incarnation {me.incarnation}) can join after the "
        "cluster is formed"
    )


def describe_bound_disk(cluster_id: str) -> str:
    return (
        f"this disk is empty and may only join cluster {cluster_id}: start a member of it. If that "
        "cluster is lost, remove cluster.id from all brokers, and give them empty disks"
    )


def _begin(me: SeedState, others: Sequence[SeedState], expected_cluster_id: str) -> Step:
    """The step of an empty disk if all brokers that have answered are empty too."""
    seeds = [me, *(other for other in others if other.node_id in me.seeds)]
    if called := next((seed for seed in seeds if seed.called_by), None):
        return Wait(
            f"members of cluster {called.called_by} are calling broker {called.node_id}, so no "
            "new cluster is formed: add one of these members to `seeds`",
            is_stuck=True,
        )
    if not me.seeds:
        return Wait(
            "the seed list is empty: set `seeds`, even for a cluster of one broker", is_stuck=True
        )
    if expected_cluster_id:
        return Wait(describe_bound_disk(expected_cluster_id), is_stuck=True)
    if missing := set(me.seeds) - {seed.node_id for seed in seeds}:
        return Wait(f"seeds {sorted(missing)} have not answered yet")
    if mismatched := sorted(o.node_id for o in seeds if set(o.seeds) != set(me.seeds)):
        return Wait(
            f"seeds {mismatched} have a seed list that differs from {sorted(me.seeds)}",
            is_stuck=True,
        )
    if me.node_id != min(me.seeds):
        return Wait(f"broker {min(me.seeds)} is the first of the seeds and must start the cluster")
    if any(seed.is_listening for seed in seeds):
        return Wait("the seeds are listening for the members of an existing cluster")
    return Propose(tuple(sorted(Member(seed.node_id, seed.incarnation) for seed in seeds)))
