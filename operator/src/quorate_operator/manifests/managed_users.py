"""The ConfigMap that records which users of a cluster the operator manages.

The brokers do not know who created a user, and a `BrokerUser` can disappear while its cluster is
not running. The operator therefore keeps its own record. The ConfigMap is owned by the cluster and
by its volume claims, so Kubernetes keeps the ConfigMap for as long as the brokers' volumes still
store the users.

This module does no I/O. Read next: `plan/access/revocation.py`, which uses the record.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping
from typing import Final

from quorate_operator import model
from quorate_operator.facts import Json, VolumeClaim
from quorate_operator.manifests import common_labels
from quorate_operator.names import Key, Names, labels

FILE: Final = "users"
"""One line for each user: `USER NAMESPACE/RESOURCE`."""
Owners = frozenset[tuple[str, str, str]]
"""Kind, name and uid of each owner."""


@dataclasses.dataclass(frozen=True, slots=True)
class Record:
    """The contents of the ConfigMap."""

    holders: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The `NAMESPACE/NAME` of the managing `BrokerUser`, by user name."""
    owners: Owners = frozenset()
    resource_version: str = ""
    """The ConfigMap's version; empty if the ConfigMap does not exist."""
    common_labels: Mapping[str, str] = dataclasses.field(default_factory=dict)


def find_owners(key: Key, uid: str, volumes: Iterable[VolumeClaim]) -> Owners:
    """Returns the owners of the ConfigMap. `uid` is the uid of the `BrokerCluster`."""
    claims = (("PersistentVolumeClaim", one.name, one.uid) for one in volumes)
    return frozenset({(model.KIND, key.name, uid), *claims})


def read(raw: Json) -> Record:
    """Parses the ConfigMap and ignores malformed lines."""
    metadata = raw["metadata"]
    lines = (line.split() for line in (raw.get("data") or {}).get(FILE, "").splitlines())
    references = metadata.get("ownerReferences") or ()
    return Record(
        {line[0]: line[1] for line in lines if len(line) == 2 and "/" in line[1]},
        frozenset((one["kind"], one["name"], one["uid"]) for one in references),
        str(metadata["resourceVersion"]),
        common_labels.read(metadata.get("annotations") or {}),
    )


def build(key: Key, holders: Mapping[str, str], owners: Owners) -> Json:
    versions = {model.KIND: f"{model.GROUP}/{model.VERSION}"}
    references = [
        {"apiVersion": versions.get(kind, "v1"), "kind": kind, "name": name, "uid": uid}
        for kind, name, uid in sorted(owners)
    ]
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": Names(key).managed_users,
            "namespace": key.namespace,
            "labels": labels(key),
            "ownerReferences": references,
        },
        "data": {FILE: "".join(f"{user} {holders[user]}\n" for user in sorted(holders))},
    }
