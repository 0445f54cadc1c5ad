"""Decides when to raise the feature level (like Kafka's `metadata.version`), and which images are
too old for the current level.

The level is raised when all brokers support the new level and run the current pod template. The
level is never raised above `spec.metadataVersion`. The level cannot be lowered, so an image that
supports only a lower level must not be rolled out. The levels that an image supports are known only
after a broker has run the image. The status records the levels of the last few images. An image
that has not run yet is tried on one broker; if that broker refuses to start, the rollout stops
there.

This module does no I/O. Read next: `rollout.py`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from quorate_operator.model.status import SeenImage
from quorate_operator.plan import upgrade_window
from quorate_operator.plan.actions import RaiseLevel
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.cluster_state import ClusterState
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.rollout import images

MAX_SEEN_IMAGES: Final = 8


def plan_upgrade(
    context: ReconcileContext, cluster: ClusterState, *, rolling: bool
) -> Iterator[RaiseLevel]:
    """Raises the feature level to the highest level that all brokers support, up to
    `spec.metadataVersion`. The level stays unchanged during a rolling restart."""
    view = cluster.view
    if view is None or not upgrade_window.has_level(view):
        yield from upgrade_window.plan_entry(context)
        return
    if rolling or context.spec.hibernate:
        return
    pods = {pod.node_id: pod for pod in context.observed.pods_of("broker")}
    if any(
        number not in pods or not pods[number].ready or pods[number].terminating
        for number in cluster.node_ids
    ):
        return
    known = min((member.feature_level for member in view.members), default=0)
    wanted = min(known, context.spec.metadata_version or known)
    if wanted > view.feature_level:
        yield RaiseLevel(wanted)


def find_downgrade_blockers(
    context: ReconcileContext, cluster: ClusterState
) -> tuple[Blocked, ...]:
    """Returns a blocker (an entry of `status.blockedBy`) if `metadataVersion` is below the current
    level, because a level cannot be lowered.
    """
    level = cluster.view.feature_level if cluster.view else 0
    wanted = context.spec.metadata_version
    if not wanted or wanted >= level:
        return ()
    return (Blocked(Reason.LEVEL_PASSED, str(wanted), f"the level is {level}"),)


def find_image_blockers(
    context: ReconcileContext, cluster: ClusterState, image: str
) -> tuple[Blocked, ...]:
    """Returns a blocker if the image is known to be too old for the cluster's metadata."""
    level = cluster.view.feature_level if cluster.view else 0
    known = next(
        (one.feature_level for one in context.previous.images if one.image == image), level
    )
    if known >= level:
        return ()
    why = (
        f"the image supports feature level {known}, but the cluster is at level {level}, which"
        " cannot be lowered"
    )
    return (Blocked(Reason.VERSION_TOO_OLD, image.rpartition("/")[2], why),)


def list_seen_images(context: ReconcileContext, cluster: ClusterState) -> list[SeenImage]:
    """Lists the brokers' recent images, oldest first, each with its feature level."""
    found = {one.image: one for one in context.previous.images}
    for pod in sorted(context.observed.pods_of("broker"), key=lambda pod: pod.ordinal):
        member = cluster.view.member(pod.node_id) if cluster.view else None
        if member is None or not member.feature_level or not pod.ready or pod.terminating:
            continue
        if pod.name not in context.observed.views:
            continue
        image = images.find_pod_image(context, pod)
        if not image:
            continue
        seen_image = SeenImage(image=image, feature_level=member.feature_level)
        if found.get(image) != seen_image:
            found.pop(image, None)
            found[image] = seen_image
    return list(found.values())[-MAX_SEEN_IMAGES:]
