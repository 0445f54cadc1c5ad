"""Measures what each kind of traffic costs the event loops, and so its highest rate on one broker.

    ceilings.py [--load NAME ...] [--seconds N] [--base REV] [--results FILE]
                    measures the working tree or REV, and prints the table
    ceilings.py --publish FILE
                    puts these results in the table of docs/reference/sizing.md

All loads together take about two minutes. `--publish` also takes the results of
`exactly_once.py loops`, which measures transactions.
"""

from __future__ import annotations

import argparse
import pathlib
import signal
import sys
import tempfile
from collections.abc import Sequence

import compare
from comparison import results, systems
from comparison.cases import Case, Scope
from comparison.ceilings import loads, table
from comparison.ceilings.rig import Rigs
from comparison.results import Header, Results, Sample
from quorate_testkit.broker import repository


def options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--load", choices=loads.LOADS, nargs="+", help="these alone")
    parser.add_argument("--seconds", type=int, default=4, help="of each measurement")
    parser.add_argument("--base", metavar="REV", help="instead of the working tree")
    parser.add_argument("--results", type=pathlib.Path, help="the file of the measurements")
    parser.add_argument("--publish", metavar="FILE", type=pathlib.Path)
    parser.add_argument("--docs", type=pathlib.Path, default=compare.DOCS, help="the page's folder")
    return parser.parse_args(arguments)


def measure(chosen: argparse.Namespace, folder: pathlib.Path) -> Results:
    names = [name for name in loads.LOADS if name in (chosen.load or loads.LOADS)]
    version = repository.resolve(chosen.base) if chosen.base else repository.commit()
    scope = Scope(rounds=1, kinds=(table.KIND,), window_s=chosen.seconds)
    found = Results(Header(dict.fromkeys(names, version), scope, compare.describe_machine()))
    if chosen.base:
        source = repository.source_with_extension(chosen.base, folder / "source")
    else:
        source = systems.HERE
    with Rigs(folder, source, chosen.seconds) as rigs:
        for name in names:
            values = loads.LOADS[name].measure(rigs)
            print(name, *(f"{key} {value:.4g}" for key, value in values.items()), flush=True)
            found.samples.append(Sample(1, name, Case(table.KIND, 0, load=name), values))
            if chosen.results:
                results.save(chosen.results, found)
    return found


def main(arguments: Sequence[str] | None = None) -> None:
    chosen = options(arguments)
    # Exit normally on SIGTERM, so that the brokers are stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM"))
    if chosen.publish:
        print(f"written: {table.publish(results.load(chosen.publish), chosen.docs)}")
        return
    compare.use_python_of_image()
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        print(table.HEAD, *table.list_rows(measure(chosen, pathlib.Path(folder))), sep="\n")


if __name__ == "__main__":
    main()
