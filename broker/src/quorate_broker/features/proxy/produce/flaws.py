"""Judges each value of a shipper's request. A flawed value is stored too, with its bytes as they
came and the header `quorate.flaw`, whose value is the kind of the flaw, a colon and a description.
"""

from __future__ import annotations

import codecs
import contextlib
import json
import re

import msgspec

from quorate_broker.features.proxy.port import ProxyRecord
from quorate_broker.features.proxy.produce import json_values
from quorate_broker.features.proxy.produce.refusals import Reason
from quorate_broker.interfaces.web import json_text

HEADER = "quorate.flaw"
MAX_DESCRIPTION = 300
"""A description can quote the sender's text, and the node keeps it for each recent request."""
_ENDS_IN_PLAIN_LINE = re.compile(rb"\n[\t\r -~]{4,}+\n\Z")


def mark(record: ProxyRecord, reason: Reason, description: str) -> ProxyRecord:
    flaw = f"{reason}: {description[:MAX_DESCRIPTION]}"
    headers = (*record.headers, (HEADER, flaw.encode(errors="replace")))
    return msgspec.structs.replace(record, headers=headers, flaw=flaw)


def judge_text(value: bytes) -> ProxyRecord:
    record = ProxyRecord(None, value)
    try:
        value.decode()
    except UnicodeDecodeError as error:
        where = f"byte 0x{value[error.start]:02x} at position {error.start}"
        return mark(record, Reason.INVALID_UTF8, f"{where} ({error.reason})")
    return record


def judge_json(value: bytes) -> ProxyRecord:
    """Return a record with the compact form of valid JSON, or else with the value as it is."""
    text = value.removeprefix(codecs.BOM_UTF8)  # concatenated files have a byte order mark each
    try:
        if not text.isascii():
            text.decode()
        return ProxyRecord(None, json_values.compact(text))
    except UnicodeDecodeError:
        return judge_text(value)
    except ValueError as error:
        description = json_text.explain(str(error), text)
        return mark(ProxyRecord(None, value), Reason.INVALID_JSON, description)


def judge_all_json(values: list[bytes]) -> list[ProxyRecord]:
    compacted = json_values.compact_all(values)
    if compacted is None:
        return [judge_json(value) for value in values]
    return [ProxyRecord(None, value) for value in compacted]


def to_utf8(body: bytes, is_json: bool = True) -> bytes:
    """Convert UTF-16 and UTF-32, and remove a byte order mark. Invalid characters remain.

    Zero bytes or a mark at the start suggest these encodings, but they may belong to one odd line.
    The converted text must therefore end in ASCII, as all JSON does. Other text is converted too,
    unless the body ends in a whole line of ASCII.
    """
    encoding = json.detect_encoding(body)
    if not encoding.startswith("utf-8"):
        with contextlib.suppress(UnicodeDecodeError):
            text = body.decode(encoding, errors="surrogatepass")
            if text[-1:].isascii() or not (is_json or _ENDS_IN_PLAIN_LINE.search(body)):
                return text.encode(errors="surrogatepass")
    return body.removeprefix(codecs.BOM_UTF8)
