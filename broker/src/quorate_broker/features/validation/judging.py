"""Decides about the keys and values that the native extension has not accepted.

    find each schema ─▶ walk the payloads natively ─▶ give the rest to the registry's worker
          ▲                                                     │ if a new schema could help
          └──────────────── read the registry, once ◀───────────┘

This module is the reference for `native/src/wire/schemas/check.rs`. Read next: `subjects`.
"""

from __future__ import annotations

import collections
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass

from quorate_broker.features.registry.log_calls import Position
from quorate_broker.features.registry.schemas.engine import SchemaEngine
from quorate_broker.features.registry.schemas.model import (
    InvalidSchemaError,
    Mismatch,
    Schema,
    WorkerUnavailableError,
)
from quorate_broker.features.registry.state import State
from quorate_broker.features.validation.compiled import Cache, Compiled, RunInThread
from quorate_broker.features.validation.flaws import Flaw, Reason, UnavailableError
from quorate_broker.features.validation.items import LATEST, Item, Name
from quorate_broker.features.validation.reading import Reader
from quorate_broker.features.validation.topic_check import Key, Known, TopicCheck

THREAD_STEPS = 20_000_000
"""The steps of one walk in a thread, which take at most a few tenths of a second."""
_NO_ID = "does not start with the id of a schema; use a serializer of the schema registry"

Flaws = dict[Item, Flaw]


@dataclass(frozen=True, slots=True)
class Tools:
    reader: Reader
    cache: Cache
    engine: SchemaEngine
    in_thread: RunInThread


class Judge:
    """Judges one batch."""

    def __init__(self, tools: Tools, check: TopicCheck) -> None:
        self._tools = tools
        self._check = check
        self._has_read = False
        """Whether the registry was read after the batch had arrived."""
        self._unknown: dict[Key, Position] = {}
        """The schemas that the topic does not accept, and the registry's position for each."""

    async def find_flaws(self, items: Sequence[Item]) -> list[tuple[Item, Flaw]]:
        """Return the first flaw of each record, in order. Raises UnavailableError."""
        reader = self._tools.reader
        if not self._check.has_read and any(item.name is not None for item in items):
            await self._catch_up()
        reviewed = reader.reviewed
        flaws = await self._judge(items)
        if not self._has_read and any(_may_be_outdated(*pair) for pair in flaws.items()):
            await self._catch_up()
            if reader.reviewed != reviewed:
                flaws = await self._judge(items)
        for key, position in self._unknown.items():
            if position == reader.store.position:
                self._check.reject(key)
        self._unknown.clear()
        first = {item.position: item for item in sorted(flaws, key=lambda item: -item.part)}
        return [(item, flaws[item]) for _, item in sorted(first.items())]

    async def _catch_up(self) -> None:
        await self._tools.reader.catch_up()
        self._has_read = self._check.has_read = True

    async def _judge(self, items: Sequence[Item]) -> Flaws:
        groups: dict[tuple[int, Name | None], list[Item]] = collections.defaultdict(list)
        for item in items:
            groups[item.part, item.name].append(item)
        flaws: Flaws = {}
        for (part, name), group in groups.items():
            subject = self._check.namings[part].name_subject()
            if name is None:
                flaws |= dict.fromkeys(group, Flaw(Reason.NO_ID, _NO_ID, subject))
                continue
            try:
                flaws |= await self._judge_group((part, name), group)
            except InvalidSchemaError as error:
                problem = f"cannot be checked, because its schema is unusable: {error}"
                flaws |= dict.fromkeys(group, Flaw(Reason.UNKNOWN_SCHEMA, problem, subject))
            except WorkerUnavailableError as error:
                raise UnavailableError(str(error)) from None
        return flaws

    async def _judge_group(self, key: Key, group: list[Item]) -> Flaws:
        known = self._check.known.get(key) or await self._look_up(key)
        if isinstance(known, Flaw):
            return dict.fromkeys(group, known)
        naming = self._check.namings[key[0]]
        flaws = {
            item: flaw
            for item in group
            if (flaw := naming.check_message(known.accepted, known.names, item.payload))
        }
        if known.compiled and self._check.checks_payload(key[0]):
            version = known.accepted.version
            unfit = f"does not fit version {version.number} of the subject {version.subject}"
            others = [item for item in group if item not in flaws]
            for item, mismatch in await self._verify(known.compiled, others):
                where = f" in the field {mismatch.field}" if mismatch.field else ""
                problem = f"{unfit}{where}: {mismatch.message.rstrip('.')}"
                flaws[item] = Flaw(Reason.INVALID_PAYLOAD, problem, version.subject, mismatch.field)
        return flaws

    async def _look_up(self, key: Key) -> Known | Flaw:
        store = self._tools.reader.store
        position = store.position
        found = await self._resolve(store.state, *key)
        if isinstance(found, Flaw):
            self._unknown[key] = position
        elif store.position == position:  # the review of a later change may be over already
            self._check.learn(key, found)
        return found

    async def _resolve(self, state: State, part: int, name: Name) -> Known | Flaw:
        naming = self._check.namings[part]
        cache = self._tools.cache
        schema = naming.find_schema(state, name)
        if isinstance(schema, Flaw):
            return schema
        compiled = await cache.load(state, schema) if naming.needs_names else None
        accepted = naming.accept(state, name, schema, compiled.names if compiled else ())
        if isinstance(accepted, Flaw):
            return accepted
        if self._check.checks_payload(part):
            compiled = await cache.load(state, accepted.version)
        return Known(accepted, compiled)

    async def _verify(self, compiled: Compiled, items: list[Item]) -> list[tuple[Item, Mismatch]]:
        if table := compiled.table:
            payloads = [item.payload for item in items]
            verdicts = await self._tools.in_thread(lambda: table.judge(payloads, THREAD_STEPS))
            items = [item for item, is_valid in zip(items, verdicts, strict=True) if not is_valid]
        results = await self._ask_worker(compiled.schema, [item.payload for item in items])
        return [(item, found) for item, found in zip(items, results, strict=False) if found]

    async def _ask_worker(self, schema: Schema, payloads: list[bytes]) -> list[Mismatch | None]:
        """If a payload exceeds the worker's limits, the results end with that payload."""
        engine = self._tools.engine
        if len(payloads) > 1:
            with contextlib.suppress(InvalidSchemaError):
                return await engine.verify(schema, payloads)
        results: list[Mismatch | None] = []
        for payload in payloads:
            try:
                results += await engine.verify(schema, [payload])
            except InvalidSchemaError as error:
                return [*results, Mismatch(str(error))]
        return results


def _may_be_outdated(item: Item, flaw: Flaw) -> bool:
    return flaw.reason is Reason.UNKNOWN_SCHEMA or item.name == LATEST
