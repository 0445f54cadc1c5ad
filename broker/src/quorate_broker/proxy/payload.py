"""Decodes and encodes the bodies of the HTTP Proxy.

The Content-Type defines the format of keys and values: either JSON or base64-encoded bytes. JSON is
stored as compact text, and its numbers keep all their digits. Errors are raised as `Refusal` with
the status and code that clients of Redpanda and Confluent expect.
"""

from __future__ import annotations

import base64
import binascii
import enum
from collections.abc import Callable
from typing import Annotated

import msgspec

from quorate_broker.api.error_messages import DEFAULT_MESSAGES, message_of
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy.port import ProxyRecord, RecordResult
from quorate_broker.web import json_text

CONTROL = "application/vnd.kafka.v2+json"
WILDCARDS = ("*/*", "application/*")

MAX_RECORDS = 10_000
"""The maximum number of records in one request. Decoding a request blocks the event loop, so the
limit keeps that pause short.
"""


class Format(enum.StrEnum):
    """The formats of keys and values in a request, identified by their media types."""

    JSON = "application/vnd.kafka.json.v2+json"
    BINARY = "application/vnd.kafka.binary.v2+json"


ACCEPTABLE = (CONTROL, "application/vnd.kafka+json", "application/json", *map(str, Format))
"""The media types that `Accept` may list. The record formats are included, because many clients
copy their Content-Type into `Accept`. The response is the same JSON for all types.
"""


class Refusal(Exception):
    """An error response: `code` is the HTTP status, or a five-digit code that begins with the HTTP
    status."""

    def __init__(self, code: int, message: str, retry_after_s: int = 0) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.retry_after_s = retry_after_s
        """The value of the Retry-After header, for the statuses 429 and 503."""

    @property
    def status(self) -> int:
        return self.code if self.code < 1000 else self.code // 100


_ABSENT = msgspec.Raw(b"null")


class _Record(msgspec.Struct, forbid_unknown_fields=True):
    value: msgspec.Raw = _ABSENT
    key: msgspec.Raw = _ABSENT
    partition: Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)] | None = None


class _Body(msgspec.Struct, forbid_unknown_fields=True):
    records: msgspec.Raw


_body_decoder = msgspec.json.Decoder(_Body)
_list_decoder = msgspec.json.Decoder(list[msgspec.Raw])
_record_decoder = msgspec.json.Decoder(_Record)
_text_decoder = msgspec.json.Decoder(str)


def response_type(accept: str | None) -> str:
    """The media type of the response. Raises Refusal 406 if the client accepts no supported
    type."""
    if accept is None or not accept.strip():
        return CONTROL
    wanted = {_bare_media_type(part) for part in accept.split(",")}
    for ours in ACCEPTABLE:
        if ours in wanted:
            return ours
    if wanted.intersection(WILDCARDS):
        return CONTROL
    raise Refusal(406, f"the response is {CONTROL}, which Accept: {accept} does not allow")


def record_format(content_type: str | None) -> Format:
    """Return the record format for a Content-Type. Raises Refusal with status 415."""
    try:
        return Format(_bare_media_type(content_type or ""))
    except ValueError:
        given = f"is {content_type}" if content_type else "is missing"
        raise Refusal(
            415, f"Content-Type {given}: send {Format.JSON}, or {Format.BINARY} for base64"
        ) from None


def _bare_media_type(media_type: str) -> str:
    """Returns the media type in lower case, without parameters such as charset and q."""
    return media_type.partition(";")[0].strip().lower()


def records(body: bytes, form: Format) -> list[ProxyRecord]:
    """Parse the records in the body of POST /topics/{topic}. Raises Refusal with status 422."""
    try:
        found = _split_records(json_text.to_utf8(body))
    except ValueError as error:
        raise Refusal(422, f"malformed body: {error}") from None
    if not 1 <= len(found) <= MAX_RECORDS:
        raise Refusal(
            422, f"records: 1 to {MAX_RECORDS} are allowed in one request, not {len(found)}"
        )
    read = _json_bytes if form is Format.JSON else _base64_bytes
    return [_record(index, bytes(raw), read) for index, raw in enumerate(found)]


def _split_records(text: bytes) -> list[msgspec.Raw]:
    """Split a body into its records, without decoding them. Raises ValueError."""
    listed = json_text.decode(_body_decoder, text).records
    found: list[msgspec.Raw] = json_text.decode(_list_decoder, listed)
    # Reject a duplicate `records` key, because the decoder would drop the first list of records.
    before, after = text.partition(b"[")[0], text.rpartition(b"]")[2]
    if before.count(b":") > 1 or len(before) + len(bytes(listed)) + len(after) != len(text):
        raise ValueError("records is given twice")
    return found


def _record(index: int, text: bytes, read: Callable[[msgspec.Raw], bytes | None]) -> ProxyRecord:
    try:
        record: _Record = json_text.decode(_record_decoder, text)
        if _may_repeat(record, text) and (name := json_text.repeated_name(text, anywhere=False)):
            raise ValueError(f"{name} is given twice")
        key, value = read(record.key), read(record.value)
    except (ValueError, RecursionError) as error:
        raise Refusal(422, f"records[{index}]: {error}") from None
    if key is None and value is None:
        raise Refusal(422, f"records[{index}]: has neither a value nor a key: give it one of them")
    return ProxyRecord(key, value, record.partition)


def _may_repeat(record: _Record, text: bytes) -> bool:
    """Whether the record's JSON `text` might contain a field twice. A duplicate is possible only if
    the text is longer than the decoded fields require. This length check usually avoids parsing the
    text a second time.
    """
    known = len("{")
    for name, value in (("value", record.value), ("key", record.key)):
        if value is not _ABSENT:
            known += len(f'"{name}":,') + len(bytes(value))
    if record.partition is not None:
        known += len(f'"partition":{record.partition},')
    return len(text) - known >= len('"key":1,')


def _json_bytes(raw: msgspec.Raw) -> bytes | None:
    """Return the value as compact JSON with its numbers unchanged, or None for null."""
    compact = msgspec.json.format(bytes(raw), indent=-1)
    return None if compact == b"null" else compact


def _base64_bytes(raw: msgspec.Raw) -> bytes | None:
    if bytes(raw) == b"null":
        return None
    try:
        return base64.b64decode(_text_decoder.decode(raw), validate=True)
    except (msgspec.DecodeError, binascii.Error, ValueError):
        raise ValueError("keys and values must be base64 text or null") from None


def encode_results(placed: list[RecordResult]) -> dict[str, object]:
    """The response to a POST. Each record has its offset or its own error."""
    return {"offsets": [_offset(one) for one in placed]}


def find_refusal(placed: list[RecordResult]) -> Refusal | None:
    """Return an HTTP error if no record was stored, since many clients read only the status.

    A retriable error takes precedence, since a retry may store some of the records.
    """
    if any(one.error is ErrorCode.NONE for one in placed):
        return None
    failed = next((one for one in placed if one.error.retriable), placed[0])
    return refusal_of(KafkaError(failed.error, failed.reason))


def _offset(one: RecordResult) -> dict[str, object]:
    if one.error is ErrorCode.NONE:
        return {"partition": one.partition, "offset": one.offset}
    failed = {
        "partition": one.partition,
        "offset": -1,
        "error_code": int(one.error),
        "error": one.error.name,
    }
    message = one.reason or DEFAULT_MESSAGES.get(one.error)
    return failed | {"message": message} if message else failed


CODES = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: 40402,
    ErrorCode.INVALID_TOPIC_EXCEPTION: 40002,
    ErrorCode.INVALID_REQUEST: 40002,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: 40301,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: 40301,
    ErrorCode.GROUP_AUTHORIZATION_FAILED: 40301,
    ErrorCode.THROTTLING_QUOTA_EXCEEDED: 429,
    ErrorCode.MESSAGE_TOO_LARGE: 413,
    ErrorCode.RECORD_LIST_TOO_LARGE: 413,
    ErrorCode.INVALID_RECORD: 422,
    ErrorCode.INVALID_TIMESTAMP: 422,
    ErrorCode.LEADER_NOT_AVAILABLE: 50302,
    ErrorCode.BROKER_NOT_AVAILABLE: 50302,
    ErrorCode.NETWORK_EXCEPTION: 50302,
}
RETRIABLE = 50003
OTHER = 50002


def refusal_of(error: KafkaError) -> Refusal:
    """Convert a Kafka error to an error response of the HTTP Proxy."""
    code = CODES.get(error.code, RETRIABLE if error.code.retriable else OTHER)
    return Refusal(code, message_of(error))
