"""Translates the errors of obstore, which reports most causes only as text."""

from __future__ import annotations

import re

from quorate_broker.shared.object_store import store
from quorate_broker.shared.object_store.store import StoreError

MAX_MESSAGE_LENGTH = 400

_FINAL = re.compile(r"status code: (400|401|403|404|405|411|413|416)")
_FULL = re.compile(r"status code: 507|StorageFull|QuotaExceeded")
_THROTTLED = re.compile(r"status code: 429|SlowDown|ServerBusy")
_CHECKSUM = re.compile(r"(?is)status code: 400.*(Content-?MD5|x-amz-checksum)")
_CERTIFICATE_ADVICE = {
    "CaUsedAsEndEntity": "the store's certificate is self-signed and marked as a CA; give it as the"
    " store's CA file. With a proxy or workload identity, the store needs a certificate with"
    " basicConstraints=CA:FALSE",
    "UnknownIssuer": "the store's certificate has an unknown issuer; give the issuer's certificate"
    " as the store's CA file",
    "NotValidForName": "the subjectAltName of the store's certificate lacks the endpoint's host",
    "Expired": "the store's certificate has expired",
    "NotValidYet": "the store's certificate is not valid yet; check the clocks",
}


def requires_checksum(error: Exception) -> bool:
    """Whether a write was rejected for lack of a checksum, as in a bucket with Object Lock."""
    return _CHECKSUM.search(str(error)) is not None


def has_ca_as_certificate(error: Exception) -> bool:
    return "CaUsedAsEndEntity" in str(error)


def is_silence(error: Exception) -> bool:
    """Whether the client has given up a response that stopped arriving."""
    return "kind: Timeout" in str(error) and "Connect" not in str(error)


def translate(error: Exception, url: str, key: str) -> StoreError:
    """`key` is an object that may be missing, or empty."""
    is_missing = isinstance(error, FileNotFoundError)
    if key and is_missing and not re.search("NoSuchBucket|ContainerNotFound", str(error)):
        return store.ObjectNotFoundError(key)
    cause = describe(error)
    text = f"{url}: {cause}"
    if _THROTTLED.search(cause):
        return store.StoreThrottledError(text)
    if _FULL.search(cause):
        return store.StoreFullError(f"{text}; the store is full: enlarge it, or delete a backup")
    if requires_checksum(error):
        return StoreError(f"{text}; the store does not accept SHA-256 checksums")
    if is_missing or (_FINAL.search(cause) and "RequestTimeout" not in cause):
        return StoreError(f"{text}; check the bucket and the credentials")
    _, _, certificate = str(error).partition("InvalidCertificate")
    advice = [sentence for name, sentence in _CERTIFICATE_ADVICE.items() if name in certificate]
    return store.StoreUnavailableError(": ".join([text, *advice]))


def describe(error: Exception) -> str:
    """Shorten obstore's message to one line. The request's URL and the response's body are left
    out, because they may contain a token."""
    text, _, details = str(error).partition("Debug source:")
    causes = re.findall(r"<Code>(\w+)</Code>", text) or re.findall(
        r'(?<=message: ")[^"]+|InvalidCertificate|failed to lookup address', details
    )
    text = re.sub(r"(?s).*?Error performing \w+ http\S+ in .*? - ", "", text, count=1)
    text = re.sub(r"(?s)<.*|\?\S*", "", text)
    return ": ".join([" ".join(text.split()).rstrip(":"), *causes[:1]])[:MAX_MESSAGE_LENGTH]
