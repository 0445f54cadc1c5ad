"""Prevents an operator upgrade from restarting pods.

Two operator versions may render different pod templates from the same spec, and a changed template
would restart the pods. Each StatefulSet therefore has two annotations. The first is a digest of the
inputs from which its pod template was rendered. The second is the operator version that rendered
the template.

If only the operator version has changed, the operator keeps the existing template. The operator
renders a new template when the digest changes. That happens when a change of the spec restarts the
pods anyway, or when a user requests a restart.

This module does no I/O. Read next: `plan/objects/children.py`, which receives the result.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from quorate_operator.facts import Json
from quorate_operator.manifests import managed_fields
from quorate_operator.names import (
    APPLIED_ANNOTATION,
    MANAGER,
    RENDERED_BY_ANNOTATION,
    ROLE_LABEL,
    TEMPLATE_INPUTS_ANNOTATION,
)
from quorate_operator.plan.objects import children


def keep_live_templates(
    desired: Iterable[Json], live: Mapping[tuple[str, str], Json]
) -> Iterator[Json]:
    """Yields the desired objects, with each StatefulSet's existing pod template where it can be
    kept. A StatefulSet that then needs no change is omitted.
    """
    for manifest in desired:
        found = live.get((manifest["kind"], manifest["metadata"]["name"]))
        if found is None or not _can_keep(manifest, found):
            yield manifest
            continue
        old = _with_template_of(manifest, found)
        if children.first_change(old, found):
            yield old


def _can_keep(manifest: Json, found: Json) -> bool:
    if manifest["kind"] != "StatefulSet":
        return False
    wanted = manifest["metadata"]["annotations"]
    there = found["metadata"].get("annotations") or {}
    return bool(
        there.get(TEMPLATE_INPUTS_ANNOTATION) == wanted[TEMPLATE_INPUTS_ANNOTATION]
        and there.get(RENDERED_BY_ANNOTATION) != wanted[RENDERED_BY_ANNOTATION]
    )


def _with_template_of(manifest: Json, found: Json) -> Json:
    there = found["metadata"]["annotations"]
    annotations = manifest["metadata"]["annotations"] | {
        name: there[name] for name in (RENDERED_BY_ANNOTATION, APPLIED_ANNOTATION) if name in there
    }
    return {
        **manifest,
        "metadata": {**manifest["metadata"], "annotations": annotations},
        "spec": {**manifest["spec"], "template": _restore_sent_template(manifest, found)},
    }


def _restore_sent_template(manifest: Json, found: Json) -> Json:
    """Returns the existing pod template as the operator applied it. Fields added by mutating
    admission webhooks or policies are removed, and the image is reset to the image in the manifest.
    """
    template: Json = found["spec"]["template"]
    fields = managed_fields.applied_fields(found, MANAGER) or {}
    ours = (fields.get("f:spec") or {}).get("f:template")
    if not ours:
        return template
    template = managed_fields.part(template, ours)
    role = manifest["metadata"]["labels"][ROLE_LABEL]
    wanted = managed_fields.container(manifest["spec"]["template"]["spec"], role)["image"]
    containers = [
        {**one, "image": wanted} if one["name"] == role else one
        for one in template["spec"]["containers"]
    ]
    return {**template, "spec": {**template["spec"], "containers": containers}}
