"""The reference pages that come from schemas: the fields of the resources, and chart values."""

import collections
import json
from collections.abc import Iterator, Mapping
from typing import Any

import yaml

from quorate_operator import model
from quorate_operator.model import crds
from quorate_testbed import paths
from quorate_testbed.generators import tables

Schema = dict[str, Any]

FIELD_COLUMNS = ("field", "type", "description")
MAIN_KIND = "BrokerCluster"
"""The resource whose page explains what the pages of all resources have in common."""
STATUS_DEPTH = 2
"""The levels of a status that have rows. `kubectl explain` describes the fields below them."""
NOTATION = (
    " A nested field that is marked as required is needed only if you set its parent field. In"
    " field paths, `[]` stands for each element of a list."
)
GUIDES = {
    "BrokerCluster": "[`examples/everything.yaml`](../../examples/everything.yaml) is an example"
    " that uses most of these fields. The [glossary](glossary.md) explains the terms.",
    "BrokerTopic": "[Manage topics](../guides/topics.md) shows how to use the resource.",
    "BrokerBackup": "[Back up and restore](../guides/backups.md) shows how to use the resource.",
    "BrokerMirror": "[A migration](../guides/move-from-kafka.md#on-kubernetes) shows how to use"
    " the resource.",
    "BrokerUser": "[Manage users](../guides/users.md) shows how to use the resource.",
}
CHARTS = """
Quorate has three Helm charts, and each chart rejects unknown values.
[Install](../guides/install.md) shows how to use the charts.
"""
CLUSTER_CHART = """
## quorate-cluster
This chart creates one `BrokerCluster`. Every [field of the spec](brokercluster.md) is a top-level
value, for example `replicas` or `storage.size`. The chart has these additional values:
"""


def resource(which: crds.Resource) -> str:
    introduction = (
        f"This page lists the fields of the `{which.kind}` resource"
        f" (`apiVersion: {model.GROUP}/{model.VERSION}`, short name `{which.short}`)."
        f" `kubectl explain {which.kind.lower()}.PATH` describes any field."
        f" {GUIDES[which.kind]}"
    )
    status = crds.schema_of(which.status)
    _shorten_status(status)
    if which.kind == MAIN_KIND:
        introduction += NOTATION
    else:
        _refer_to_conditions(status)
    return tables.page(
        tables.title(which.kind, "quorate_operator.model"),
        tables.paragraph(introduction),
        *_sections("spec", crds.schema_of(which.spec)),
        *_sections("status", status),
    )


def _shorten_status(node: Schema, depth: int = 0) -> None:
    """Marks no field as required, because users write none, and only names the deepest fields."""
    holder = node.get("items", node)
    holder.pop("required", None)
    if depth < STATUS_DEPTH:
        for child in holder.get("properties", {}).values():
            _shorten_status(child, depth + 1)
    elif fields := holder.pop("properties", None):
        node["description"] += f" Its fields are {', '.join(map(tables.code, fields))}."


def _refer_to_conditions(status: Schema) -> None:
    """Replaces the fields of a condition, which all resources share, with a link."""
    conditions = status["properties"]["conditions"]
    link = f"[those of a {MAIN_KIND}]({MAIN_KIND.lower()}.md#statusconditions)"
    description = f"{conditions['description']} They have the same fields as {link}."
    status["properties"]["conditions"] = {
        "type": "array",
        "items": {"type": "object"},
        "description": description,
    }


def _sections(name: str, schema: Schema) -> Iterator[str]:
    """A table of the direct fields, followed by a section for each field that has nested ones."""
    yield f"## {name}"
    yield tables.paragraph(schema["description"])
    originals = _find_originals(schema)
    direct = []
    nested = []
    for field, node in schema["properties"].items():
        cells, *rows = _rows(field, node, schema, originals)
        if rows:
            cells = (f"[{cells[0]}](#{name}{field.lower()})", *cells[1:])
            nested += [f"### {name}.{field}", tables.table(FIELD_COLUMNS, rows)]
        direct.append(cells)
    yield tables.table(FIELD_COLUMNS, direct)
    yield from nested


def _children(path: str, node: Schema) -> Iterator[tuple[str, Schema, Schema]]:
    """The path, schema and parent of each field of an object, or of the objects in a list."""
    if node.get("type") == "array":
        yield from _children(f"{path}[]", node.get("items", {}))
    elif path != "config":  # its schema declares settings only so that CEL rules can see them
        for name, child in node.get("properties", {}).items():
            yield f"{path}.{name}", child, node


def _find_originals(schema: Schema) -> dict[str, str]:
    """Maps each field that repeats the nested fields of another one to that other field, which is
    the one nearest to the top."""
    first_paths: dict[str, str] = {}
    originals = {}
    waiting = collections.deque(schema["properties"].items())
    while waiting:
        path, node = waiting.popleft()
        children = list(_children(path, node))
        if len(children) > 1 and not _is_open(children[0][2]):
            parent = children[0][2]
            shape = json.dumps([parent["properties"], parent.get("required")])
            if first_paths.setdefault(shape, path) != path:
                originals[path] = first_paths[shape]
                continue
        waiting.extend((child_path, child) for child_path, child, _ in children)
    return originals


def _is_open(node: Schema) -> bool:
    """Whether the object takes more fields than its schema lists, as a container does."""
    return bool(node.get("x-kubernetes-preserve-unknown-fields"))


def _rows(
    path: str, node: Schema, parent: Schema, originals: Mapping[str, str]
) -> Iterator[tuple[str, ...]]:
    """The row of a field, followed by those of all fields below it, depth first."""
    kind = _type(node)
    if path.rpartition(".")[2] in parent.get("required", ()):
        kind = f"**required** {kind}"
    # `kubectl explain` needs the values in the description, but this page has them in the type.
    description = node["description"].replace(f" One of {', '.join(node.get('enum', ()))}.", "")
    if path in originals:
        yield tables.code(path), kind, f"{description} Has the fields of `{originals[path]}`."
        return
    yield tables.code(path), kind, description
    for child in _children(path, node):
        yield from _rows(*child, originals)


def _type(node: Schema) -> str:
    if "enum" in node:
        return "one of " + ", ".join(map(tables.code, node["enum"]))
    if node.get("x-kubernetes-int-or-string"):
        return "quantity"
    if node.get("type") == "array":
        return f"list of {_type(node['items'])}"
    if isinstance(values := node.get("additionalProperties"), dict):
        return f"map of {_type(values)}"
    if "minimum" in node and "maximum" in node:
        return f"{node['type']} ({node['minimum']} to {node['maximum']})"
    kind = node.get("type", "any")
    return " or ".join(kind) if isinstance(kind, list) else str(kind)


def chart_values() -> str:
    cluster_defaults = yaml.safe_dump(
        {name: one for name, one in _defaults("quorate-cluster").items() if name != "metadata"},
        sort_keys=False,
    )
    return tables.page(
        tables.title("Helm chart values", "the charts' values.yaml and values.schema.json"),
        CHARTS,
        "## quorate-crds\nThis chart installs the CustomResourceDefinitions.",
        _values_table("quorate-crds"),
        "## quorate-operator\nThis chart installs the operator.",
        _values_table("quorate-operator"),
        CLUSTER_CHART,
        _values_table("quorate-cluster", only="metadata."),
        f"The chart sets these fields by default:\n```yaml\n{cluster_defaults}```",
    )


def _values_table(chart: str, only: str = "") -> str:
    file = paths.REPOSITORY / "charts" / chart / "values.schema.json"
    schema = json.loads(file.read_text(encoding="utf-8"))
    rows = (
        (tables.code(path), _type(node), tables.code(json.dumps(default)), node["description"])
        for path, node, default in _values("", schema, _defaults(chart))
        if path.startswith(only)
    )
    return tables.table(("value", "type", "default", "description"), rows)


def _values(prefix: str, schema: Schema, defaults: Schema) -> Iterator[tuple[str, Schema, object]]:
    """The path, schema and default of every value in a chart's values.yaml."""
    for name, default in defaults.items():
        node = schema["properties"][name]
        if "properties" in node:
            yield from _values(f"{prefix}{name}.", node, default)
        else:
            yield prefix + name, node, default


def _defaults(chart: str) -> Schema:
    file = paths.REPOSITORY / "charts" / chart / "values.yaml"
    values: Schema = yaml.safe_load(file.read_text(encoding="utf-8"))
    return values
