"""Lists the modules that `dev --nodes 1` imports until it has acknowledged a record.

The list omits the standard library, which differs between versions of Python.
"""

from __future__ import annotations

import pathlib
import subprocess

import confluent_kafka

from quorate_broker.cli.dev import free_ports
from quorate_testkit.broker.processes import broker_python

PATIENCE_S = 120
PROGRAM = """
import sys

class Recorder:
    def find_spec(self, name, path, target=None):
        if name.partition(".")[0] not in sys.stdlib_module_names:
            with open(sys.argv[1], "a") as names:
                print(name, file=names)

sys.meta_path.insert(0, Recorder())
from quorate_broker import __main__
__main__.main(sys.argv[2:])
"""
NOT_LISTED = {"quorate_broker", "quorate_native", "org", "_wmi", "compression"}
"""Other packages only probe for the last three, which exist in Jython, on Windows and in 3.14."""


def list_imported(folder: pathlib.Path) -> set[str]:
    """Starts `dev`, and writes one record. The names of the broker's modules begin with a dot."""
    names = folder / "names"
    with free_ports.reserved_options(1) as ports:
        command = [
            *(broker_python(), "-c", PROGRAM, str(names), "dev", "--nodes=1"),
            *(f"--port={ports.port}", f"--admin-port={ports.admin_port}"),
            *(f"--proxy-port={ports.proxy_port}", f"--rpc-port={ports.rpc_port}"),
        ]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as dev:
            try:
                assert dev.stdout is not None
                assert dev.stdout.readline().startswith("ready "), "dev has ended"
                _write_record(ports.port)
                imported = names.read_text().split()
            finally:
                dev.terminate()
    shortened = (name.removeprefix("quorate_broker") or name for name in imported)
    return {name.partition(".")[0] or name for name in shortened} - NOT_LISTED


def _write_record(port: int) -> None:
    errors: list[object] = []
    producer = confluent_kafka.Producer({"bootstrap.servers": f"127.0.0.1:{port}", "log_level": 0})
    producer.produce("first", b"1", on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE_S)
    assert errors == [None], errors
