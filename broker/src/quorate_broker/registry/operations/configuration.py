"""Reads and changes the configuration and the mode of a subject, a context or the registry."""

from __future__ import annotations

import msgspec

from quorate_broker.registry import errors, names
from quorate_broker.registry.errors import Code, RegistryError
from quorate_broker.registry.operations.compatibility import LEVELS
from quorate_broker.registry.operations.request import Change, Request, check_name, check_size
from quorate_broker.registry.records import Config, Entry, Key, KeyType, Mode, ModeValue
from quorate_broker.security.principal import Operation


class ConfigBody(Config, frozen=True):
    compatibility: str | None = None


class ModeBody(msgspec.Struct, frozen=True):
    mode: str | None = None


async def get_config(request: Request) -> object:
    scope = _scope_to_read(request)
    if scope == names.GLOBAL or request.flag("defaultToGlobal"):
        return request.state.effective_config(scope)
    if scope not in request.state.configs:
        problem = f"Subject '{scope}' does not have subject-level compatibility configured"
        raise RegistryError(Code.CONFIG_NOT_FOUND, problem)
    return _own_config(request, scope)


async def put_config(request: Request) -> object:
    """Change the fields that the request has, and keep the others."""
    scope, body = _scope_to_change(request), request.body(ConfigBody)
    level = body.compatibility_level if body.compatibility is None else body.compatibility
    level = level and level.upper()
    if body == ConfigBody() or (level is not None and level not in LEVELS):
        *most, last = map(str.lower, LEVELS)
        problem = f"Invalid compatibility level. Valid values are {', '.join(most)}, and {last}"
        raise RegistryError(Code.INVALID_LEVEL, problem)
    request.require_writable(scope)
    if body.alias:
        check_name(body.alias)
        # An alias requires permission on its target. Otherwise, a client could redirect another
        # user's DELETE request to a subject that the client may not change.
        target = names.qualify(body.alias, names.context_of(scope))
        request.permissions.require(Operation.ALTER_CONFIGS, target)
    config = request.state.configs.get(scope, Config()).updated(body).updated(Config(level))
    check_size("the configuration", config)
    value = ({"subject": scope} if scope else {}) | msgspec.to_builtins(config)
    result = msgspec.structs.replace(body, compatibility=level, compatibility_level=None)
    return Change(result, [Entry(Key(KeyType.CONFIG, scope or None), value)], grows=bool(scope))


async def delete_config(request: Request) -> object:
    scope = _scope_to_change(request)
    if scope and scope not in request.state.configs:
        raise errors.no_subject(scope)
    request.require_writable(scope)
    return Change(_own_config(request, scope), [Entry(Key(KeyType.CONFIG, scope or None))])


async def get_mode(request: Request) -> object:
    scope = _scope_to_read(request)
    if scope and scope not in request.state.modes and not request.flag("defaultToGlobal"):
        problem = f"Subject '{scope}' does not have subject-level mode configured"
        raise RegistryError(Code.MODE_NOT_FOUND, problem)
    return {"mode": request.state.effective_mode(scope)}


async def put_mode(request: Request) -> object:
    state, scope = request.state, _scope_to_change(request)
    mode = Mode.__members__.get((request.body(ModeBody).mode or "").upper())
    if mode is None:
        raise RegistryError(Code.INVALID_MODE, f"Invalid mode. Valid values are {', '.join(Mode)}")
    if mode is Mode.IMPORT:
        request.permissions.require_administrator()
        is_checked = state.effective_mode(scope) is not mode and not request.flag("force")
        if is_checked and any(map(state.versions, state.subjects_in(scope))):
            problem = "Cannot import since found existing subjects: add force=true to import anyway"
            raise RegistryError(Code.NOT_PERMITTED, problem)
    entry = Entry(Key(KeyType.MODE, scope or None), ModeValue(mode, scope or None))
    return Change({"mode": mode}, [entry], grows=bool(scope) and scope not in state.modes)


async def delete_mode(request: Request) -> object:
    scope = _scope_to_change(request)
    if scope and scope not in request.state.modes:
        raise errors.no_subject(scope)
    mode = request.state.modes.get(scope, Mode.READWRITE)
    return Change({"mode": mode}, [Entry(Key(KeyType.MODE, scope or None))])


def _own_config(request: Request, scope: str) -> Config:
    """Return the stored fields, and always a level, because clients expect one."""
    level = request.state.effective_config(scope).compatibility_level
    return request.state.configs.get(scope, Config()).updated(Config(level))


def _scope_to_read(request: Request) -> str:
    if names.is_subject(request.scope):
        request.permissions.require(Operation.DESCRIBE, request.scope)
    return request.scope


def _scope_to_change(request: Request) -> str:
    if names.is_subject(request.scope):
        request.permissions.require(Operation.ALTER_CONFIGS, request.scope)
    else:
        request.permissions.require_administrator()
    check_name(request.scope, may_be_empty=True)
    return request.scope
