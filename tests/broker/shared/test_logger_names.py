"""Settings that name a logger as a released version did still reach it."""

import importlib
import logging
import pkgutil
import sys

import pytest

import quorate_broker
from quorate_broker.interfaces.kafka.configs import broker_loggers
from quorate_broker.interfaces.net.peers import dialer
from quorate_broker.shared import config
from quorate_broker.shared.logger_names import MOVED
from quorate_broker.shared.logging_setup import Logs

FOLDERS = ("core", "features", "interfaces", "runtime", "shared")
LISTENER = 'listeners=[{name="in", port=1, authentication="none", advertised="h:1"}]'


def settings(*more: str) -> config.Settings:
    return config.load(None, {"QUORATE_POD_NAME": "a-0"}, [LISTENER, *more])


def test_loggers_keep_their_released_names_and_every_former_name_reaches_one() -> None:
    for module in pkgutil.walk_packages(quorate_broker.__path__, "quorate_broker."):
        importlib.import_module(module.name)
    used = {
        module.log.name
        for name, module in sys.modules.items()
        if name.startswith("quorate_broker.")
        and isinstance(getattr(module, "log", None), logging.Logger)
    }
    folders = tuple(f"quorate_broker.{one}." for one in FOLDERS)
    assert [name for name in used if name.startswith(folders)] == [], "spell the name out"
    assert {"quorate_broker.security.audit", *MOVED.values()} - used == set()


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
