"""Lists this broker's loggers, and changes their levels for a limited time.

The paths and level names are those that Redpanda's command-line tool rpk uses. Read next:
`logging_setup`, which keeps the temporary levels.
"""

from __future__ import annotations

import logging
from typing import Annotated, NotRequired, TypedDict

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request

from quorate_broker.interfaces.admin.http import access, requests
from quorate_broker.interfaces.admin.http.openapi import Endpoint, Query
from quorate_broker.shared import logging_setup

log = logging.getLogger("quorate_broker.admin.settings.log_levels")

DEFAULT_EXPIRY_S = 600
MAX_EXPIRY_S = 30 * 24 * 3600
LEVELS = {
    "error": logging.ERROR,
    "warn": logging.WARNING,
    "warning": logging.WARNING,
    "info": logging.INFO,
    "debug": logging.DEBUG,
    "trace": logging.DEBUG,
}


class Logger(TypedDict):
    name: str
    level: NotRequired[str]


class LogLevel(TypedDict):
    """`expiration` is the number of seconds until the level expires, or 0 if it does not."""

    name: str
    level: str
    expiration: int


class LogLevelChange(TypedDict):
    name: str
    previous_level: str
    new_level: str
    expiration: int


def routes() -> list[Endpoint]:
    level = Annotated[str, msgspec.Meta(extra_json_schema={"enum": list(LEVELS)})]
    expiry = Annotated[int, msgspec.Meta(ge=0, le=MAX_EXPIRY_S)]
    return [
        Endpoint(
            "GET /v1/loggers",
            _list,
            "List this broker's loggers",
            query=[Query("include-levels", bool, "Also return each logger's level.")],
        ),
        Endpoint("GET /v1/config/log_level/{name}", _get, "Get the level of a logger"),
        Endpoint(
            "PUT /v1/config/log_level/{name}",
            _set,
            "Change the level of a logger on this broker for a limited time",
            query=[
                Query("level", level, "The new level.", is_required=True),
                Query(
                    "expires",
                    expiry,
                    f"Seconds (default {DEFAULT_EXPIRY_S}). 0 keeps the level until a restart.",
                ),
            ],
        ),
    ]


async def _list(request: Request) -> list[Logger]:
    if requests.flag(request, "include-levels", False):
        return [{"name": name, "level": _level_of(name)} for name in _names()]
    return [{"name": name} for name in _names()]


async def _get(request: Request) -> LogLevel:
    name = _require_logger(request)
    remaining_s = logging_setup.TEMPORARY_LEVELS.remaining_s(name)
    return {"name": name, "level": _level_of(name), "expiration": remaining_s}


async def _set(request: Request) -> LogLevelChange:
    name = _require_logger(request)
    level = request.query_params.get("level", "")
    if level not in LEVELS:
        raise HTTPException(400, f"level must be one of {', '.join(LEVELS)}, not {level!r}")
    expiry_s = requests.integer(request, "expires", DEFAULT_EXPIRY_S)
    if not 0 <= expiry_s <= MAX_EXPIRY_S:
        raise HTTPException(400, f"expires must be 0 to {MAX_EXPIRY_S} seconds, not {expiry_s}")
    previous = _level_of(name)
    principal = access.client_of(request.scope).principal
    duration = f"for {expiry_s} s" if expiry_s else "until the broker restarts"
    log.info("%s sets the level of logger %s to %s %s", principal, name, level, duration)
    logging_setup.TEMPORARY_LEVELS.set(name, LEVELS[level], expiry_s)
    return {
        "name": name,
        "previous_level": previous,
        "new_level": _level_of(name),
        "expiration": expiry_s,
    }


def _names() -> list[str]:
    """Return the broker's own loggers. Libraries are left out, because their debug messages may
    contain credentials."""
    known = list(logging.root.manager.loggerDict)
    return sorted(name for name in known if name.partition(".")[0] == "quorate_broker")


def _require_logger(request: Request) -> str:
    name: str = request.path_params["name"]
    if name not in _names():
        raise HTTPException(404, f"there is no logger {name!r}: GET /v1/loggers lists the loggers")
    return name


def _level_of(name: str) -> str:
    effective = logging.getLogger(name).getEffectiveLevel()
    return next((word for word, level in LEVELS.items() if level <= effective), "debug")
