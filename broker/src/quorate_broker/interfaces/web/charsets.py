"""Applies the `charset` parameter of Content-Type to a body of text or JSON.

A byte order mark takes precedence over the parameter, as it does in browsers. The parsers read that
mark themselves, so a body that has one is not converted here. Read next: `json_text`.
"""

from __future__ import annotations

import contextlib
import encodings.aliases
import re

from starlette.exceptions import HTTPException

from quorate_broker.shared.text import marked_encoding

_PARAMETER = re.compile(r""";\s*charset\s*=\s*["']?([^\s;,"']{1,40})""", re.IGNORECASE)
_CODECS = {
    name.replace("_", ""): codec
    for alias, codec in (
        encodings.aliases.aliases
        | {"koi8u": "koi8_u", "windows874": "cp874", "windows31j": "cp932"}
    ).items()
    for name in (alias, codec)
    if not codec.endswith(("_codec", "rot_13", "mbcs"))
}
"""Python's character sets, by their names without punctuation. `codecs.lookup` is not used, because
it caches every unknown name, and also finds codecs such as `unicode_escape`."""


def convert(body: bytes, content_type: str, is_json: bool = True, is_strict: bool = True) -> bytes:
    """Return the body as UTF-8, unless the parsers recognize its encoding without the parameter.

    Unless `is_strict`, invalid characters remain, as bytes that are not UTF-8.
    Raises HTTPException: 400 (the body does not match the charset) or 415 (unknown charset).
    """
    found = _PARAMETER.search(content_type)
    if found is None or not body or marked_encoding(body):
        return body
    name = found[1]
    codec = _CODECS.get(re.sub("[-_:]", "", name.lower()), "")
    if codec in ("utf_8", "ascii") or (is_json and _is_unicode_json(body, codec)):
        return body
    if not codec:
        if body.isascii() and b"\0" not in body:
            return body
        raise HTTPException(415, f"the charset {name!r} is not supported: send the text as UTF-8")
    if codec in ("utf_16", "utf_32"):
        # RFC 2781 makes big-endian the default, but .NET sends little-endian text under this name.
        raise HTTPException(
            400, f"the body has no byte order mark: name the charset as {name}le or {name}be"
        )
    keeping = "surrogatepass" if codec.startswith(("utf_16", "utf_32")) else "surrogateescape"
    errors = "strict" if is_strict else keeping
    try:
        return body.decode(codec, errors).encode(errors=errors)
    except (UnicodeDecodeError, UnicodeEncodeError) as error:
        raise HTTPException(
            400,
            f"the body is not {name} text at position {error.start} ({error.reason}): correct the "
            "charset in Content-Type, or send the text as UTF-8",
        ) from None


def _is_unicode_json(body: bytes, codec: str) -> bool:
    """Some HTTP libraries label every body as ISO-8859-1, including JSON that is UTF-8."""
    if codec in ("", "latin_1", "cp1252"):
        with contextlib.suppress(UnicodeError):
            body.decode()
            return True
    return codec.startswith(("utf_16", "utf_32"))
