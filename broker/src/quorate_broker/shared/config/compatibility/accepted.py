"""Kafka settings that are accepted for compatibility but have no effect.

Clients can set and read these settings, so that tools can copy a configuration from Kafka. If a
value would enable an unsupported feature, the broker rejects the value with an explanation.
Accepted values are stored like the values of other settings, but no code uses them. Source:
`TopicConfig`, `LogConfig`, `ServerTopicConfigSynonyms` and `QuotaConfig` of Kafka 4.4. Read next:
`topic_settings`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from quorate_broker.shared.config.setting import MAX_INT64, Kind, Scope, Setting

MAX_TEXT = 1 << 20
"""The maximum length of a list of throttled replicas. It is enough for 10,000 partitions."""
_MAX_INT32 = (1 << 31) - 1
_REPLICAS = re.compile(r"\*|(\d+:\d+(,\d+:\d+)*)?", re.ASCII)


@dataclass(frozen=True, slots=True)
class Accepted:
    """A setting without effect. It has the same default and range as in Kafka."""

    topic_name: str
    """The topic-level name, or "" for a broker setting that topics cannot override."""
    name: str
    """The name of the broker setting, or "" if only topics have this setting."""
    default: bool | int | str
    doc: str
    minimum: int = 0
    reason: str = ""
    """The reason why only the default is accepted, or "" if other values are accepted too."""

    @property
    def row(self) -> Setting:
        """The setting's type and limits, as a `Setting`."""
        return Setting(
            name=self.name,
            topic_name=self.topic_name,
            kind=_KINDS[type(self.default)],
            default=self.default,
            doc=self.doc,
            scope=Scope.TOPIC,
            minimum=self.minimum,
            maximum=_MAX_INT32 if self.topic_name == "segment.index.bytes" else MAX_INT64,
            is_list=isinstance(self.default, str),
        )

    def parse(self, text: str) -> object:
        """The typed value of `text`. Raises ValueError with the reason."""
        value = self.row.parse(text)
        if self.reason and value != self.default:
            raise ValueError(self.reason)
        if len(text) > MAX_TEXT:
            raise ValueError(f"must not be longer than {MAX_TEXT} characters")
        if isinstance(value, str) and _REPLICAS.fullmatch(value) is None:
            raise ValueError(
                "must be '*' or a list of [partitionId]:[brokerId],[partitionId]:[brokerId],..."
            )
        return value


_KINDS = {bool: Kind.BOOLEAN, int: Kind.INTEGER, str: Kind.STRING}

_SYNCED = (
    "Has no effect, because the number of records does not determine when the broker syncs to disk"
)
_THROTTLED = (
    "Has no effect, because the broker setting leader.replication.throttled.rate automatically"
    " applies to all out-of-sync replicas"
)
_SENDERS = (
    "Has no effect, because only leaders throttle replication. Use"
    " leader.replication.throttled.rate instead"
)
_NO_LAG = "Has no effect, because tiered storage uploads each segment as soon as it is closed"
_ONE_FOLDER = "Has no effect, because a broker has only one data directory"

_ACCEPTED = (
    Accepted("flush.messages", "log.flush.interval.messages", MAX_INT64, _SYNCED, minimum=1),
    Accepted(
        "segment.jitter.ms",
        "log.roll.jitter.ms",
        0,
        "Has no effect, because the broker rolls a segment after segment.ms, without jitter",
    ),
    Accepted(
        "segment.index.bytes",
        "log.index.size.max.bytes",
        10 << 20,
        "Has no effect, because an index grows with its segment and has no size limit",
        minimum=4,
    ),
    Accepted(
        "file.delete.delay.ms",
        "log.segment.delete.delay.ms",
        60_000,
        "Has no effect, because the files of a deleted segment are removed immediately",
    ),
    Accepted(
        "preallocate",
        "log.preallocate",
        False,
        "Has no effect, because the broker setting log.preallocate.bytes controls preallocation",
    ),
    Accepted(
        "unclean.leader.election.enable",
        "unclean.leader.election.enable",
        False,
        "Must be false, because only a replica that has all acknowledged records can become the"
        " leader",
        reason="only a replica that has every acknowledged record can lead; when most disks are "
        "permanently lost, use quorate recover to continue with the remaining disks",
    ),
    Accepted("remote.copy.lag.ms", "log.remote.copy.lag.ms", 0, _NO_LAG, minimum=-1),
    Accepted("remote.copy.lag.bytes", "log.remote.copy.lag.bytes", -1, _NO_LAG, minimum=-1),
    Accepted("leader.replication.throttled.replicas", "", "", _THROTTLED),
    Accepted("follower.replication.throttled.replicas", "", "", _THROTTLED),
    Accepted("", "follower.replication.throttled.rate", MAX_INT64, _SENDERS),
    Accepted(
        "",
        "transaction.state.log.min.isr",
        2,
        "Has no effect, because every change of a transaction's state is acknowledged by a"
        " majority of the replicas",
        minimum=1,
    ),
    Accepted(
        "",
        "transaction.state.log.load.buffer.size",
        5 << 20,
        "Has no effect, because a coordinator always loads the transaction log in chunks of 1 MiB",
        minimum=1,
    ),
    Accepted(
        "",
        "transaction.two.phase.commit.enable",
        False,
        "Must be false: two-phase commit (KIP-939) is not supported",
        reason="two-phase commit (KIP-939) is not supported",
    ),
    Accepted("", "replica.alter.log.dirs.io.max.bytes.per.second", MAX_INT64, _ONE_FOLDER),
)

BY_TOPICS: dict[str, Accepted] = {one.topic_name: one for one in _ACCEPTED if one.topic_name}
"""The accepted settings, by topic-level name."""

BY_BROKERS: dict[str, Accepted] = {one.name: one for one in _ACCEPTED if one.name}
"""The accepted settings, by broker-level name."""
