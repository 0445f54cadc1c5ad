"""Settings that name a logger as a released version did still reach it."""

import importlib
import logging
import pkgutil
import sys

import pytest

import quorate_broker
from quorate_broker import config
from quorate_broker.api.configs import broker_loggers
from quorate_broker.logger_names import MOVED
from quorate_broker.logging_setup import Logs
from quorate_broker.net.peers import dialer

LISTENER = 'listeners=[{name="in", port=1, authentication="none", advertised="h:1"}]'


def settings(*more: str) -> config.Settings:
    return config.load(None, {"QUORATE_POD_NAME": "a-0"}, [LISTENER, *more])


def test_loggers_are_named_after_their_modules_and_every_former_name_reaches_one() -> None:
    for module in pkgutil.walk_packages(quorate_broker.__path__, "quorate_broker."):
        importlib.import_module(module.name)
    used = {
        name: module.log.name
        for name, module in sys.modules.items()
        if name.startswith("quorate_broker.")
        and isinstance(getattr(module, "log", None), logging.Logger)
    }
    assert list(used.values()) == list(used)
    assert set(MOVED.values()) - set(used) == set()


@pytest.mark.parametrize("name", ["net.dialling", "net.dialer", "net.peers", "net.peers.dialer"])
def test_the_kafka_api_sets_a_level_by_former_name_package_or_module(name: str) -> None:
    levels = {f"quorate_broker.{name}": "FATAL"}
    broker_loggers.check(levels, ())
    try:
        broker_loggers.change(levels, ())
        assert dialer.log.getEffectiveLevel() == logging.CRITICAL
    finally:
        broker_loggers.change({}, levels)


def test_the_former_name_sets_the_level_of_the_logger() -> None:
    logs, root = Logs(), logging.getLogger()
    level = root.level
    moved = logging.getLogger("quorate_broker.node.replicas.replica_manager")
    try:
        logs.apply(settings("log.loggers=quorate_broker.node.shelf=debug"))
        assert moved.level == logging.DEBUG
        logs.apply(settings())
        assert moved.level == logging.NOTSET
    finally:
        root.setLevel(level)
