"""Decides which records a search finds. Read next: `terms`, `exact_keys`, `worker`."""

from __future__ import annotations

import dataclasses
import itertools
import re
from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from quorate_broker.core.wire.record_stream import Field
from quorate_broker.core.wire.records import Headers, Record
from quorate_broker.features.registry import decoding
from quorate_broker.features.search import keys
from quorate_broker.features.search.exact_keys import ExactKey
from quorate_broker.features.search.requests import Doubts
from quorate_broker.features.search.terms import Term
from quorate_broker.features.search.worker import SearchError, SearchWorker

MAX_CONDITION_CHARACTERS = 4_096
MAX_EVALUATED_BYTES = 4 << 20
NOT_JSON = "The condition was not applied to values that are not JSON, or could not be decoded."
TOO_LARGE = f"The condition was not applied to values above {MAX_EVALUATED_BYTES >> 20} MiB."
_PART_OF_NUMBER = re.compile(r"[0-9.e+-]+")


@dataclass(frozen=True, slots=True)
class Criteria:
    """What a record must have. An empty text and None admit every record."""

    key: str = ""
    value: str = ""
    header: str = ""
    """A name, `name=value` or `name: value`."""
    exact_key: str = ""
    condition: str = ""
    since_ms: int | None = None
    before_ms: int | None = None
    key_format: keys.Format = "auto"
    shows_hex: bool = False

    @property
    def reads_content(self) -> bool:
        """Whether records must be decoded by their schemas."""
        return bool(self.key or self.value or self.exact_key or self.condition)

    @property
    def compares_values(self) -> bool:
        """Whether the decoder must also return typed values."""
        return bool(self.exact_key or self.condition)

    @property
    def is_empty(self) -> bool:
        has_times = self.since_ms is not None or self.before_ms is not None
        return not (self.reads_content or self.header or has_times)


class Candidate(msgspec.Struct, gc=False):
    at_ms: int
    record: Record
    parts: decoding.Parts
    has_whole_value: bool = True


class Matcher:
    """Applies the criteria. Raises SearchError, and `select` also decoding.UnavailableError."""

    def __init__(self, criteria: Criteria, worker: SearchWorker) -> None:
        self.criteria = criteria
        self.is_empty = criteria.is_empty
        self.notes: set[str] = set()
        """Tells which records the search could not judge."""
        self._worker = worker
        self._key = Term(criteria.key, criteria.shows_hex or criteria.key_format == "hex")
        self._may_be_number = bool(_PART_OF_NUMBER.fullmatch(criteria.key))
        self._value = Term(criteria.value, criteria.shows_hex)
        name, *content = re.split("=|: ", criteria.header, maxsplit=1)
        header = (Term(name), Term("".join(content), criteria.shows_hex))
        self._header = header if criteria.header else ()
        self.terms: dict[Field, Term] = {
            "key": self._key,
            "value": self._value,
            "header name": header[0],
            "header value": header[1],
        }
        """The text that each field must contain."""
        self._exact_key = _parse_exact_key(criteria)
        self._has_only_condition = dataclasses.replace(criteria, condition="").is_empty
        self._doubts: Doubts | None = None

    @property
    def warnings(self) -> list[str] | None:
        """Tells why the condition cannot have held for any record so far. A later record can
        dispel a warning. It is None until the condition has been applied to a record."""
        return None if self._doubts is None else self._doubts.explain()

    async def check(self) -> None:
        """Refuse invalid criteria, even if there is no record to apply them to."""
        criteria = self.criteria
        if criteria.before_ms is not None and (criteria.since_ms or 0) >= criteria.before_ms:
            raise SearchError("the range of time is empty: its end must be after its start")
        if len(criteria.condition) > MAX_CONDITION_CHARACTERS:
            raise SearchError(
                f"the condition has more than {MAX_CONDITION_CHARACTERS:,} characters"
            )
        if criteria.condition:
            await self._worker.evaluate(criteria.condition, [])

    def may_be_in(self, batch: bytes, is_decoded: bool) -> bool:
        """Whether the records of a decompressed batch are worth parsing."""
        if not all(term.may_be_in(batch) for term in self._header):
            return False
        return is_decoded or (
            self._value.may_be_in(batch)
            and (self._may_be_number or self._key.may_be_in(batch))
            and (not self._exact_key or any(key in batch for key in self._exact_key.encodings))
        )

    async def select(self, chunk: Sequence[Candidate]) -> list[bool]:
        """Return whether each record matches. A chunk has about `record_stream.STEP_BYTES`."""
        if self._has_only_condition:
            verdicts = [True] * len(chunk)
        else:
            pairs = zip(chunk, self._sift(chunk), strict=True)
            verdicts = [may_match and self._matches(one) for one, may_match in pairs]
        if not self.criteria.condition:
            return verdicts
        places = []
        values: list[bytes] = []
        typed = []
        for at, candidate in itertools.compress(enumerate(chunk), verdicts):
            verdicts[at] = False
            part = candidate.parts.value
            value = part.json if isinstance(part, decoding.Document) else candidate.record.value
            if not candidate.has_whole_value or len(value or b"") > MAX_EVALUATED_BYTES:
                self.notes.add(TOO_LARGE)
            elif value is not None:
                if isinstance(part, decoding.Document) and part.packed:
                    typed.append(len(values))
                    value = part.packed
                places.append(at)
                values.append(value)
        for at in itertools.compress(places, await self._evaluate(values, typed) if values else ()):
            verdicts[at] = True
        return verdicts

    def _sift(self, chunk: Sequence[Candidate]) -> list[bool]:
        """A quick test of a whole chunk, which is false only for records that cannot match."""
        if any(one.parts is not decoding.NO_SCHEMAS for one in chunk):
            return [True] * len(chunk)
        if self._exact_key:
            return [one.record.key in self._exact_key.encodings for one in chunk]
        if self.criteria.value:
            return self._value.sift([one.record.value or b"" for one in chunk])
        if self.criteria.key and not self._may_be_number:
            return self._key.sift([one.record.key or b"" for one in chunk])
        return [True] * len(chunk)

    async def _evaluate(self, values: list[bytes], typed: list[int]) -> list[bool | None]:
        results, doubts = await self._worker.evaluate(self.criteria.condition, values, typed)
        if None in results:
            self.notes.add(NOT_JSON)
        if any(result is not None for result in results):
            self._doubts = doubts if self._doubts is None else self._doubts.narrow(doubts)
        return results

    def _matches(self, candidate: Candidate) -> bool:
        at_ms = candidate.at_ms
        record = candidate.record
        parts = candidate.parts
        criteria = self.criteria
        if criteria.since_ms is not None and at_ms < criteria.since_ms:
            return False
        if criteria.before_ms is not None and not 0 <= at_ms < criteria.before_ms:
            return False
        return (
            (not self._exact_key or self._exact_key.matches(record.key, parts.key))
            and (not criteria.key or self._is_in_key(record.key, parts.key))
            and self._value.is_in(record.value, parts.value)
            and (not self._header or any(map(self._is_in_header, record.headers)))
        )

    def _is_in_key(self, key: bytes | None, part: decoding.Part) -> bool:
        if self._may_be_number and not isinstance(part, decoding.Document):
            number = keys.to_number(key, self.criteria.key_format)
            if number and self.criteria.key in number:
                return True
        return self._key.is_in(key, part)

    def find_header(self, headers: Headers) -> list[tuple[str, bytes | None]]:
        """Return the first header that has the text for headers, if the criteria have one."""
        matching = filter(self._is_in_header, headers) if self._header else ()
        return list(itertools.islice(matching, 1))

    def _is_in_header(self, header: tuple[str, bytes | None]) -> bool:
        parts = header[0].encode(errors="surrogateescape"), header[1]
        return all(term.is_in(part) for term, part in zip(self._header, parts, strict=True))


def _parse_exact_key(criteria: Criteria) -> ExactKey | None:
    try:
        return ExactKey(criteria.exact_key, criteria.key_format) if criteria.exact_key else None
    except ValueError as error:
        raise SearchError(str(error)) from None
