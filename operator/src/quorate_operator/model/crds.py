"""Writes the CustomResourceDefinitions from the pydantic models.

    python -m quorate_operator.model.crds [FILE ...]

The name of each FILE determines which CRD is written to that file.

pydantic generates JSON Schema, but Kubernetes requires a *structural* OpenAPI schema: no
references, no titles, no `anyOf` with null. This module translates the schema and adds the other
parts of a CRD (printer columns, subresources). A test checks that the committed files match this
module's output.
"""

from __future__ import annotations

import dataclasses
import json
import sys
from pathlib import Path
from typing import Any, Final

import yaml

from quorate_operator import model
from quorate_operator.model import status
from quorate_operator.model.backup import SPEC_RULE, BrokerBackupSpec, BrokerBackupStatus
from quorate_operator.model.base import Model
from quorate_operator.model.cluster import NAME_RULES, SIZE_RULE, BrokerClusterSpec
from quorate_operator.model.mirror import CLUSTER_RULE, BrokerMirrorSpec, BrokerMirrorStatus
from quorate_operator.model.pools import RESOURCE_RULES
from quorate_operator.model.topic import TOPIC_RULES, BrokerTopicSpec, BrokerTopicStatus
from quorate_operator.model.user import USER_RULES, BrokerUserSpec, BrokerUserStatus

Json = dict[str, Any]

_DROPPED: Final = ("title", "$defs", "additionalProperties")
UNSEEN: Final = {"observedGeneration": -1}
"""The default status of a resource that no operator has seen yet. Without this default, kstatus
(the library that tools such as Flux use to check readiness) would consider the resource reconciled.
"""
_ORDER: Final = ("description", "type", "format", "default", "enum", "minimum", "maximum")
"""The keys that come first in a schema node, to make the generated file readable."""
_REPEATED: Final = {
    "flanking.template": "template",
    "flanking.scheduling": "scheduling",
    "flanking.resources": "resources",
    "flanking.processors.resources": "resources",
    "pools.scheduling": "scheduling",
    "pools.resources": "resources",
    "pools.storage": "storage",
    "bootstrap.recovery.objectStore": "objectStore",
    "tables.objectStore": "objectStore",
    "tables.resources": "resources",
}
"""The fields of a cluster's spec whose own fields repeat those of a top-level field."""

_CONDITION = '.status.conditions[?(@.type=="Ready")]'
Columns = tuple[tuple[str, str, str, int], ...]
"""The name, type, JSON path and priority of each column. Priority 1 means `-o wide` only."""
PRINTER_COLUMNS: Final[Columns] = (
    ("Ready", "string", f"{_CONDITION}.status", 0),
    ("Reason", "string", f"{_CONDITION}.reason", 0),
    ("State", "string", ".status.summary", 0),
    ("Brokers", "string", ".status.readyText", 0),
    ("Updated", "string", ".status.updatedText", 0),
    ("Leader", "string", ".status.leader.pod", 0),
    ("Version", "string", ".status.version", 0),
    ("Age", "date", ".metadata.creationTimestamp", 0),
    ("Flanking", "integer", ".status.flanking.ready", 1),
    ("Epoch", "integer", ".status.leader.epoch", 1),
    ("ClusterID", "string", ".status.clusterId", 1),
    ("Listeners", "string", ".status.listeners[*].bootstrapServers", 1),
    ("Operator", "string", ".status.operator", 1),
    ("LastBackup", "date", ".status.backup.lastBackupTime", 1),
)

TOPIC_COLUMNS: Final[Columns] = (
    ("Cluster", "string", ".spec.clusterRef.name", 0),
    ("Topic", "string", ".status.topicName", 0),
    ("Partitions", "integer", ".status.partitions", 0),
    ("Replicas", "integer", ".status.replicas", 0),
    ("Ready", "string", f"{_CONDITION}.status", 0),
    ("Reason", "string", f"{_CONDITION}.reason", 0),
    ("Age", "date", ".metadata.creationTimestamp", 0),
    ("WhenDeleted", "string", ".spec.whenDeleted", 1),
    ("TopicID", "string", ".status.topicId", 1),
    ("Table", "string", ".status.table.state", 1),
    ("TableLag", "integer", ".status.table.lag", 1),
)

USER_COLUMNS: Final[Columns] = (
    ("Cluster", "string", ".spec.clusterRef.name", 0),
    ("User", "string", ".status.userName", 0),
    ("Authentication", "string", ".spec.authentication.type", 0),
    ("Secret", "string", ".status.binding.name", 0),
    ("Ready", "string", f"{_CONDITION}.status", 0),
    ("Reason", "string", f"{_CONDITION}.reason", 0),
    ("Age", "date", ".metadata.creationTimestamp", 0),
)

BACKUP_COLUMNS: Final[Columns] = (
    ("Cluster", "string", ".spec.clusterRef.name", 0),
    ("Ready", "string", f"{_CONDITION}.status", 0),
    ("Reason", "string", f"{_CONDITION}.reason", 0),
    ("Backup", "string", ".status.backupName", 0),
    ("Age", "date", ".metadata.creationTimestamp", 0),
    ("Bytes", "integer", ".status.sizeBytes", 1),
    ("Uploaded", "integer", ".status.uploadedBytes", 1),
)

MIRROR_COLUMNS: Final[Columns] = (
    ("Cluster", "string", ".spec.clusterRef.name", 0),
    ("Ready", "string", f"{_CONDITION}.status", 0),
    ("Reason", "string", f"{_CONDITION}.reason", 0),
    ("Topics", "integer", ".status.topics", 0),
    ("Promoted", "integer", ".status.promotedTopics", 0),
    ("Lag", "integer", ".status.lagRecords", 0),
    ("Age", "date", ".metadata.creationTimestamp", 0),
    ("Source", "string", ".spec.source.bootstrapServers", 1),
    ("Switchover", "integer", ".status.switchoverSequence", 1),
)


def structural(schema: Json, definitions: Json) -> Json:
    """Converts a JSON Schema node to a structural schema for Kubernetes.

    The recursion ends because no model contains itself.
    """
    if "$ref" in schema:
        name = schema["$ref"].rsplit("/", 1)[1]
        beside = {key: value for key, value in schema.items() if key != "$ref"}
        return structural({**definitions[name], **beside}, definitions)
    if schema.get("x-kubernetes-int-or-string"):
        # Drop `type` and `maxLength`: they describe a string, but the field may be an integer.
        return {key: value for key, value in schema.items() if key not in ("type", "maxLength")}
    alternatives = schema.get("anyOf")
    if alternatives is not None:
        (only,) = [one for one in alternatives if one.get("type") != "null"]
        beside = {key: value for key, value in schema.items() if key != "anyOf"}
        return structural({**only, **beside}, definitions)
    return _plain(schema, definitions)


def _plain(schema: Json, definitions: Json) -> Json:
    out = {key: value for key, value in schema.items() if key not in _DROPPED}
    if "const" in out:
        out["enum"] = [out.pop("const")]
    # The API server would write a default into each resource, and GitOps tools would report drift.
    out.pop("default", None)
    if out.get("x-kubernetes-list-type") == "atomic":
        del out["x-kubernetes-list-type"]  # the default, and the size of a CRD is limited
    if "properties" in out:
        out["properties"] = {
            name: structural(one, definitions) for name, one in out["properties"].items()
        }
    if isinstance(schema.get("additionalProperties"), dict):
        out["additionalProperties"] = structural(schema["additionalProperties"], definitions)
    if "items" in out:
        out["items"] = structural(out["items"], definitions)
    if "description" in out:
        out["description"] = " ".join(out["description"].split())
    first = [key for key in _ORDER if key in out]
    return {key: out[key] for key in (*first, *(key for key in out if key not in first))}


def schema_of(kind: type[Model]) -> Json:
    raw = kind.model_json_schema(by_alias=True)
    return structural(raw, raw.get("$defs", {}))


def _refer_to_originals(spec: Json) -> Json:
    """Replaces the descriptions that `_REPEATED` fields share with their originals, in place. The
    size of a CRD is limited, and the reference pages and the chart's schema keep them all."""
    for path, original in _REPEATED.items():
        field = spec
        for name in path.split("."):
            field = _list_fields(field).get(name, {})
        _refer(field, _list_fields(spec).get(original, {}), f"As in spec.{original}.")
    return spec


def _refer(field: Json, original: Json, text: str) -> None:
    originals = _list_fields(original)
    for name, inner in _list_fields(field).items():
        _refer(inner, originals.get(name, {}), text)
        if inner.get("description") == originals.get(name, {}).get("description"):
            inner["description"] = text


def _omit_item_descriptions(node: Json) -> Json:
    """Removes the description of each list's items, in place. It is the docstring of their model,
    and repeats the description of the list, which has all that a user needs."""
    node.get("items", {}).pop("description", None)
    for field in _list_fields(node).values():
        _omit_item_descriptions(field)
    return node


def _list_fields(node: Json) -> Json:
    """Returns the fields of an object, or of the objects in a list."""
    fields: Json = node.get("items", node).get("properties", {})
    return fields


@dataclasses.dataclass(frozen=True, slots=True)
class Resource:
    """A custom resource: its schemas and the other parts of its definition."""

    kind: str
    plural: str
    short: str
    description: str
    spec: type[Model]
    status: type[Model]
    columns: Columns
    rules: tuple[dict[str, str], ...]
    scale: Json | None = None
    selectable: tuple[str, ...] = ()
    """The fields of the spec that a field selector can name."""

    @property
    def file(self) -> str:
        """Name of the generated file."""
        return f"{model.GROUP}_{self.plural}.yaml"

    def definition(self) -> Json:
        """The whole CustomResourceDefinition."""
        return {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{self.plural}.{model.GROUP}"},
            "spec": {
                "group": model.GROUP,
                "names": {
                    "kind": self.kind,
                    "listKind": f"{self.kind}List",
                    "plural": self.plural,
                    "singular": self.kind.lower(),
                    "shortNames": [self.short],
                    "categories": ["quorate"],
                },
                "scope": "Namespaced",
                "versions": [self._version()],
            },
        }

    def _version(self) -> Json:
        selectable = [{"jsonPath": f".{field}"} for field in self.selectable]
        spec = _omit_item_descriptions(_refer_to_originals(schema_of(self.spec)))
        status = _omit_item_descriptions(schema_of(self.status))
        return {
            "name": model.VERSION,
            "served": True,
            "storage": True,
            "additionalPrinterColumns": [
                {"name": name, "type": kind, "jsonPath": path, **({"priority": 1} if wide else {})}
                for name, kind, path, wide in self.columns
            ],
            **({"selectableFields": selectable} if selectable else {}),
            "subresources": {"status": {}, **({"scale": self.scale} if self.scale else {})},
            "schema": {
                "openAPIV3Schema": {
                    "type": "object",
                    "description": self.description,
                    "required": ["spec"],
                    "properties": {
                        "apiVersion": {"type": "string"},
                        "kind": {"type": "string"},
                        "metadata": {"type": "object"},
                        "spec": spec,
                        "status": {**status, "default": UNSEEN},
                    },
                    "x-kubernetes-validations": list(self.rules),
                }
            },
        }

    def text(self) -> str:
        """Returns the content of the generated YAML file."""
        head = "# Generated from operator/src/quorate_operator/model/ by `make generate`.\n"
        without_anchors = json.loads(json.dumps(self.definition()))
        return head + yaml.safe_dump(without_anchors, sort_keys=False, width=100)


CLUSTERS: Final = Resource(
    kind=model.KIND,
    plural=model.PLURAL,
    short="bc",
    description="A cluster of Quorate brokers.",
    spec=BrokerClusterSpec,
    status=status.BrokerClusterStatus,
    columns=PRINTER_COLUMNS,
    rules=(*NAME_RULES, SIZE_RULE, *RESOURCE_RULES),
    scale={
        "specReplicasPath": ".spec.replicas",
        "statusReplicasPath": ".status.replicas",
        "labelSelectorPath": ".status.selector",
    },
)
TOPICS: Final = Resource(
    kind=model.TOPIC_KIND,
    plural=model.TOPIC_PLURAL,
    short="bt",
    description="A topic of a BrokerCluster.",
    spec=BrokerTopicSpec,
    status=BrokerTopicStatus,
    columns=TOPIC_COLUMNS,
    rules=TOPIC_RULES,
    selectable=(model.TOPIC_NAME_FIELD,),
)
USERS: Final = Resource(
    kind=model.USER_KIND,
    plural=model.USER_PLURAL,
    short="bu",
    description="A user of a BrokerCluster.",
    spec=BrokerUserSpec,
    status=BrokerUserStatus,
    columns=USER_COLUMNS,
    rules=USER_RULES,
    selectable=(model.USER_NAME_FIELD, model.GROUP_NAME_FIELD),
)
BACKUPS: Final = Resource(
    kind=model.BACKUP_KIND,
    plural=model.BACKUP_PLURAL,
    short="bb",
    description="A backup of a BrokerCluster.",
    spec=BrokerBackupSpec,
    status=BrokerBackupStatus,
    columns=BACKUP_COLUMNS,
    rules=(SPEC_RULE,),
)
MIRRORS: Final = Resource(
    kind=model.MIRROR_KIND,
    plural=model.MIRROR_PLURAL,
    short="bm",
    description="A copy of another cluster's topics in a BrokerCluster, with the same offsets.",
    spec=BrokerMirrorSpec,
    status=BrokerMirrorStatus,
    columns=MIRROR_COLUMNS,
    rules=(CLUSTER_RULE,),
)
RESOURCES: Final = {one.file: one for one in (CLUSTERS, TOPICS, USERS, BACKUPS, MIRRORS)}
"""The resources by the name of their generated file."""


def main() -> None:
    if len(sys.argv) > 1:
        for path in map(Path, sys.argv[1:]):
            path.write_text(RESOURCES[path.name].text(), encoding="utf-8")
    else:
        sys.stdout.write("---\n".join(one.text() for one in RESOURCES.values()))


if __name__ == "__main__":
    main()
