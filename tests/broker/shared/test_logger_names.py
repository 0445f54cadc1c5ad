"""A logger's name is public, and does not follow its module's path."""

import importlib
import logging
import pkgutil
import sys

import pytest

import quorate_broker
from quorate_broker.interfaces.kafka.configs import broker_loggers
from quorate_broker.interfaces.net.peers import dialer
from quorate_broker.shared import config
from quorate_broker.shared.logging_setup import Logs

FOLDERS = ("core", "features", "interfaces", "runtime", "shared")
LISTENER = 'listeners=[{name="in", port=1, authentication="none", advertised="h:1"}]'


def settings(*more: str) -> config.Settings:
    return config.load(None, {"QUORATE_POD_NAME": "a-0"}, [LISTENER, *more])


def test_each_logger_has_a_name_of_its_own() -> None:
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
    assert "quorate_broker.security.audit" in used


@pytest.mark.parametrize("name", ["net.peers", "net.peers.dialer"])
def test_the_kafka_api_sets_a_level_by_package_or_module(name: str) -> None:
    levels = {f"quorate_broker.{name}": "FATAL"}
    broker_loggers.check(levels, ())
    try:
        broker_loggers.change(levels, ())
        assert dialer.log.getEffectiveLevel() == logging.CRITICAL
    finally:
        broker_loggers.change({}, levels)


def test_a_level_under_a_name_that_no_logger_has_is_accepted_and_changes_no_other() -> None:
    logs, root = Logs(), logging.getLogger()
    level = root.level
    names = "quorate_broker.net.dialling=debug,quorate_broker.node.broker=error"
    try:
        logs.apply(settings(f"log.loggers={names}"))
        assert dialer.log.getEffectiveLevel() == logging.INFO
        assert logging.getLogger("quorate_broker.node.broker").level == logging.ERROR
        logs.apply(settings())
        assert logging.getLogger("quorate_broker.node.broker").level == logging.NOTSET
    finally:
        root.setLevel(level)
