"""Each function removes one rule that matters only after several changes of role."""

from __future__ import annotations

from typing import Any
from unittest import mock

import pytest

from quorate_broker.core.groups import mirrored_offsets
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import RetentionIncreases, State, TopicMirror
from quorate_broker.features.mirroring.copying import fence
from quorate_broker.features.mirroring.copying.partition_copy import PartitionCopy
from quorate_broker.features.mirroring.migration.way_back.copier import Copier
from quorate_broker.features.mirroring.rules import former_acls, promotion, selection, transitions
from quorate_broker.features.mirroring.rules.plan.draft import Draft
from quorate_broker.features.mirroring.service import link, pairing, survey
from quorate_broker.features.mirroring.service.link import Link


def tombstones_are_not_missed(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(PartitionCopy, "_check_tombstones", lambda _: None)


def promotion_undoes_trims(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(fence, "_finish_trims", lambda *_: None)


def way_back_trusts_markers(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Copier, "_verify_taken", mock.AsyncMock())


def raises_are_not_counted(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(RetentionIncreases, "after_change", lambda raises, *_: raises)


def former_primary_keeps_deleted_topics(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(pairing, "find_selected", mock.AsyncMock(return_value=set()))


def deleted_groups_return(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(mirrored_offsets, "find_deleted", lambda *_: [])


def demoted_topics_are_not_copied(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(transitions, "STEPPING_DOWN", ())


def former_primary_ignores_its_trims(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(promotion, "find_deleted_here", lambda *_: "")


def former_primary_keeps_acls(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(former_acls, "list_followed", lambda *_: [])


def plans_act_at_once(patch: pytest.MonkeyPatch) -> None:
    """The command shows a refusal, but the brokers have acted on the request for the plan."""
    make_plan = survey.make_plan

    async def act_at_once(of: Link, *more: Any) -> Draft:
        draft = await make_plan(of, *more)
        await of.local.store(of.name, draft.changes)
        return draft

    patch.setattr(survey, "make_plan", act_at_once)


def plans_omit_a_topic(patch: pytest.MonkeyPatch) -> None:
    change = Draft.change

    def change_silently(draft: Draft, topic: Topic, state: TopicMirror, target: State) -> None:
        if topic.name == "changelog":
            draft.changes.append((topic, state))
        else:
            change(draft, topic, state, target)

    patch.setattr(Draft, "change", change_silently)


def mirrors_take_all_topics(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Link, "siblings", ())
    patch.setattr(link, "selection", mock.Mock(wraps=selection, selects_topic=lambda *_: True))
