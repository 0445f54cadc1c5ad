"""The errors of the REST API. Clients depend on their codes, and some tools on their messages."""

from __future__ import annotations

import enum


class Code(enum.IntEnum):
    """Confluent's error codes. The first three digits are the HTTP status."""

    FORBIDDEN = 40301
    SUBJECT_NOT_FOUND = 40401
    VERSION_NOT_FOUND = 40402
    SCHEMA_NOT_FOUND = 40403
    SUBJECT_SOFT_DELETED = 40404
    SUBJECT_NOT_SOFT_DELETED = 40405
    VERSION_SOFT_DELETED = 40406
    VERSION_NOT_SOFT_DELETED = 40407
    CONFIG_NOT_FOUND = 40408
    MODE_NOT_FOUND = 40409
    INCOMPATIBLE = 40901
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_LEVEL = 42203
    INVALID_MODE = 42204
    NOT_PERMITTED = 42205
    STILL_REFERENCED = 42206
    INVALID_SUBJECT = 42208
    INVALID_RULES = 42210
    STORE_FAILED = 50001
    TIMED_OUT = 50002
    FORWARDING_FAILED = 50003
    NO_LEADER = 50004


class RegistryError(Exception):
    """A refused or failed request. `code` is a `Code`, or just an HTTP status."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = int(code)
        self.message = message

    @property
    def status(self) -> int:
        return int(str(self.code)[:3])


class ForeignResponse(RegistryError):
    """A response without the API's form, as a proxy or a web framework sends it."""

    def __init__(self, received_status: int) -> None:
        problem = f"the response with the status {received_status} is not from a schema registry"
        super().__init__(502, problem)
        self.received_status = received_status


def received_status(error: RegistryError) -> int:
    return error.received_status if isinstance(error, ForeignResponse) else error.status


def no_route() -> RegistryError:
    return RegistryError(404, "HTTP 404 Not Found")


def no_subject(subject: str) -> RegistryError:
    return RegistryError(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")


def no_version(version: int) -> RegistryError:
    return RegistryError(Code.VERSION_NOT_FOUND, f"Version {version} not found.")


def no_schema() -> RegistryError:
    return RegistryError(Code.SCHEMA_NOT_FOUND, "Schema not found")
