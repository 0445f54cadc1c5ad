"""The random options of a seed: the cluster, its users, and the probability of each fault.

A seed gives a different run after any change of the code, so reports always name these options,
too.
"""

from __future__ import annotations

import dataclasses
import random
from typing import Final

SIZES: Final = (1, 3, 3, 3, 5)


@dataclasses.dataclass(frozen=True, slots=True)
class Options:
    """Probabilities are per call or event; times are in seconds."""

    replicas: int = 3
    pool: int = 0
    """The number of brokers in a named pool with which the cluster is created."""
    keep_addresses: str = "5s"
    flanking: int = 0
    partitions: int = 4
    copies: tuple[int, ...] = (1, 3, 3, 3)
    """The replication factor of each partition is one of these."""
    storage: str = "persistent"
    when_scaled: str = "Retain"
    when_deleted: str = "Retain"
    unbind_after: str = ""
    """The value of `unbindAfter`. If it is empty, no volume is replaced automatically."""
    local_volumes: bool = True
    """Whether each volume, and therefore its pod, is bound to one node."""
    nodes: int = 4
    storm_s: float = 0.0
    pace_s: float = 10.0
    """Mean time between two user actions or faults."""
    lull: bool = False
    """Whether one more action follows after everything has converged."""
    topics: bool = False
    """Whether topics are declared as resources (`topics.py`)."""
    users: bool = False
    """Whether the brokers' users are declared as resources (`users.py`)."""
    two_namespaces: bool = False
    """Whether the operators also watch a second namespace, by name."""
    two_releases: bool = False
    """Whether the operators belong to different releases, so that both are active."""
    admission: str = ""
    """How webhooks change pods and their templates: see `admission.py`."""
    half_an_hour: bool = False
    """Whether the run ends with half an hour without any event."""
    refused: float = 0.0
    """Probability that a request is rejected with 429, 500 or 503."""
    lost: float = 0.0
    """Probability that a request or its response is lost. A write may have taken effect."""
    stale: float = 0.0
    """Probability that a metadata list returns its previous result."""
    slow: float = 0.0
    killed: float = 0.0
    """Probability that the operator dies between two calls."""
    unanswered: float = 0.0
    """Probability that a broker does not answer the operator."""
    flips: float = 0.0
    """Probability per turn of the brokers that another leader is elected without a reason."""

    def describe(self) -> str:
        return " ".join(f"{one.name}={getattr(self, one.name)}" for one in dataclasses.fields(self))


def enough(replicas: int, storage: str) -> int:
    """Returns at least three for ephemeral storage, where one broker loses all data on restart."""
    return max(replicas, 3 if storage == "ephemeral" else 1)


def draw(dice: random.Random) -> Options:
    """Draws the options of a run."""
    drawn = Options(
        replicas=dice.choice(SIZES),
        flanking=dice.choice((0, 2)),
        partitions=dice.randint(1, 6),
        storage=dice.choice(("persistent",) * 6 + ("ephemeral",)),
        when_scaled=dice.choice(("Retain", "Delete")),
        when_deleted=dice.choice(("Retain", "Delete")),
        unbind_after=dice.choice(("", "", "90s")),
        local_volumes=dice.random() < 0.7,
        nodes=dice.choice((3, 4, 6)),
        storm_s=dice.choice((120.0, 240.0)),
        pace_s=dice.choice((3.0, 8.0, 20.0)),
        lull=dice.random() < 0.4,
        half_an_hour=dice.random() < 0.03,
        two_namespaces=dice.random() < 0.3,
        admission=dice.choice(("", "", "", "fixed", "moving")),
        refused=dice.choice((0.0, 0.01, 0.05)),
        lost=dice.choice((0.0, 0.01, 0.05)),
        stale=dice.choice((0.0, 0.1)),
        slow=dice.choice((0.0, 0.02)),
        killed=dice.choice((0.0, 0.002, 0.01)),
        unanswered=dice.choice((0.0, 0.05)),
        flips=dice.choice((0.0, 0.002)),
    )
    return dataclasses.replace(drawn, replicas=enough(drawn.replicas, drawn.storage))


@dataclasses.dataclass
class Trouble:
    """The current probabilities of faults. All are zero after the fault phase (the storm)."""

    refused: float = 0.0
    lost: float = 0.0
    stale: float = 0.0
    slow: float = 0.0
    killed: float = 0.0
    unanswered: float = 0.0
    flips: float = 0.0

    @classmethod
    def of(cls, options: Options) -> Trouble:
        return cls(**{one.name: getattr(options, one.name) for one in dataclasses.fields(cls)})

    def end(self) -> None:
        for one in dataclasses.fields(self):
            setattr(self, one.name, 0.0)
