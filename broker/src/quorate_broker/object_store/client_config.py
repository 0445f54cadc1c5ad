"""Derives the configuration of a cloud client from a store's location and its credentials.

A client without keys asks the cloud's token or metadata service for credentials. Missing keys are
therefore an error, unless the source of credentials is `workload-identity`. Read next: `cloud`.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate_broker.config.store_location import StoreLocation
from quorate_broker.object_store.store import StoreError

CREDENTIALS = {
    "s3": {
        "AWS_ACCESS_KEY_ID": "access_key_id",
        "AWS_SECRET_ACCESS_KEY": "secret_access_key",
        "AWS_SESSION_TOKEN": "session_token",
    },
    "gs": {"GOOGLE_SERVICE_ACCOUNT_KEY": "service_account_key"},
    "az": {"AZURE_STORAGE_ACCOUNT_KEY": "account_key", "AZURE_STORAGE_SAS_TOKEN": "sas_key"},
}
"""The credentials of each kind of store. The name of a credential's file or environment variable
maps to the name of the obstore option."""
_SUFFICIENT = {
    "s3": [["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]],
    "gs": [["GOOGLE_SERVICE_ACCOUNT_KEY"]],
    "az": [["AZURE_STORAGE_ACCOUNT_KEY"], ["AZURE_STORAGE_SAS_TOKEN"]],
}


def build(location: StoreLocation, credentials: Mapping[str, str]) -> dict[str, str]:
    """Return obstore's configuration. Raises StoreError if required credentials are missing."""
    endpoint = location.endpoint.rstrip("/")
    found = {
        "s3": {"endpoint": endpoint, "region": location.region or "us-east-1"},
        "gs": {"base_url": endpoint},
        "az": {"endpoint": endpoint, "account_name": location.account},
    }[location.scheme]
    if location.scheme == "s3" and not endpoint.startswith("http://"):
        # TLS already protects the body, so skipping the SHA-256 hash saves CPU time.
        found["unsigned_payload"] = "true"
    if location.credentials_source != "workload-identity":
        found |= _keys(location, credentials)
    return {name: value for name, value in found.items() if value}


def _keys(location: StoreLocation, credentials: Mapping[str, str]) -> dict[str, str]:
    names, choices = CREDENTIALS[location.scheme], _SUFFICIENT[location.scheme]
    values = {name: credentials.get(name, "").strip() for name in names}
    is_files = location.credentials_source == "files"
    place = f"in {location.credentials_dir}" if is_files else "in the environment"
    if not any(all(values[name] for name in choice) for choice in choices):
        wanted = " or ".join(map(" and ".join, choices))
        raise StoreError(f"no credentials for {location.url}: provide {wanted} {place}")
    for name, value in values.items():
        # Google's key is a JSON document. All other credentials are used in HTTP headers.
        if location.scheme != "gs" and not (value.isascii() and value.isprintable()):
            raise StoreError(f"{name} {place} must be a single line of ASCII characters")
    return {names[name]: value for name, value in values.items()}
