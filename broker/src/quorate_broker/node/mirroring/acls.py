"""Makes ACLs follow the source. `cluster.topics.mirrored_topics` creates and deletes them."""

from __future__ import annotations

from msgspec.structs import replace

from quorate_broker.errors import KafkaError
from quorate_broker.mirroring import selection, source_view
from quorate_broker.node.mirroring.link import Link, explain, state_of
from quorate_broker.security.acls import problem_of
from quorate_broker.security.principal import ResourceType


async def copy(link: Link) -> str:
    """Copy the ACLs once. Return the reason if that fails, and otherwise an empty string."""
    try:
        link.findings.warnings["acls"] = await _copy(link)
    except KafkaError as error:
        problem = f"the ACLs cannot be copied, so correct this or turn off acls: {explain(error)}"
        link.findings.warnings["acls"] = [problem]
        return problem
    return ""


async def _copy(link: Link) -> list[str]:
    mirror, topics, image = link.mirror, link.copying_topics(), link.local.image
    found = await source_view.read_acls(link.source) if mirror.spec.acls and topics else None
    if found is None:
        return []
    wanted = {
        one for one in found if selection.selects_acl(mirror.spec, one) and not problem_of(one)
    }
    copied, shared = set(mirror.copied_acls), set(mirror.shared_acls)
    shared |= {one for one in wanted - copied if one in image.acls}
    if any(state_of(one).was_primary for one in topics):
        shared = {one for one in shared if one not in image.acls}  # the source now owns the others
    changed = replace(
        mirror,
        copied_acls=tuple(sorted(wanted - shared)),
        shared_acls=tuple(sorted(wanted & shared)),
    )
    await link.local.store(link.name, [], changed)
    return [
        f"this ACL is not copied, so create it if you need it: {one}"
        for one in found
        if (one.resource is ResourceType.CLUSTER or problem_of(one))
        and one not in image.acls
        and one.principal not in mirror.spec.exclude_principals
    ]
