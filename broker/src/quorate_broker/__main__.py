"""The commands of `quorate-broker`. `cli.grammar.broker` has their options.

Arguments, environment, signals, clock and random numbers enter the program here and are passed to
the other modules as parameters. If the configuration is invalid, the program prints one line per
error and exits with code 2, before anything is changed. SIGTERM and SIGINT set an event that makes
the node transfer partition leadership to other brokers and stop. Read next: `node` (a broker),
`flanking` (a flanking node), `dev`, `inspection`.

`cli.local_broker` passes a few commands on to `quorate`. Each command imports only the modules that
it needs, so that nodes start fast.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import faulthandler
import functools
import inspect
import os
import pathlib
import random
import signal
import socket
import sys
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, NoReturn

from quorate_broker.cli import local_broker, usage_errors
from quorate_broker.cli.grammar.broker import CONTAINER_DATA, CONTAINER_DEFAULTS, OPTIONS
from quorate_broker.cli.kafka_image import files as image_files
from quorate_broker.cli.printing import prepare_output, printing
from quorate_broker.cli.version import Version
from quorate_broker.features.processors import options as processor_options
from quorate_broker.features.tables.writer import options as table_options
from quorate_broker.shared import (
    config,
    garbage_collector,
    liveness_file,
    logging_setup,
    long_passes,
    portability,
)
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.config.compatibility import kafka_settings
from quorate_broker.shared.config.loading import unused_security

if TYPE_CHECKING:
    from quorate_broker.node.main import Startup

EXIT_MISTAKES = 1
_STDERR = 2
EXIT_CONFIG = 2


def run(chosen: argparse.Namespace) -> NoReturn:
    """Run one node until SIGTERM or SIGINT.

    Settings come from FILE, then from QUORATE_… environment variables (upper case, underscores
    for dots), then from --set; later ones win. `quorate-broker config` lists them all.
    """
    sys.exit(_run_node(chosen.config, _overrides(chosen)))


def _run_node(
    file: pathlib.Path | None, overrides: list[str], startup: Startup | None = None
) -> int:
    # A crash in native code logs the stack of the crashed thread. The other threads keep running,
    # so reading their stacks could crash the handler before it has logged that stack.
    faulthandler.enable(_STDERR, all_threads=False)
    watched = None if file is None else config.WatchedFile(file)
    settings = _load(file, overrides)
    logging_config = logging_setup.Logs()
    logging_config.begin(settings)
    if settings.without_effect:
        kafka_settings.warn(settings.without_effect)
    unused_security.warn(settings)
    dynamic_config = config.DynamicConfig(settings, config.pinned(os.environ, overrides))
    if watched is None:
        return _serve(dynamic_config, startup=startup)

    def apply(changed: config.Settings) -> None:
        logging_config.apply(changed)
        dynamic_config.reread(changed)

    again = functools.partial(config.load, file, os.environ, overrides)
    return _serve(dynamic_config, watched.follow(again, apply), startup)


def run_as_kafka(chosen: argparse.Namespace) -> NoReturn:
    """Run one broker with a configuration that was written for Kafka's container images.

    Settings come from FILE, then from KAFKA_… variables, then from --override, then from QUORATE_…
    variables; later ones win. The image runs this command by itself if it finds such settings.
    """
    from quorate_broker.cli.kafka_image import startup

    faulthandler.enable(_STDERR, all_threads=False)
    with contextlib.ExitStack() as kept:
        try:
            plan = startup.translate(chosen.file, chosen.override, kept)
            logging_setup.Logs().begin(plan.settings)
            steps = startup.Startup(plan)
        except config.ConfigError as error:
            _refuse(error)
        sys.exit(_serve(config.DynamicConfig(steps.settings, steps.settings.given), startup=steps))


def _overrides(chosen: argparse.Namespace) -> list[str]:
    role = [f"node.role={chosen.role}"] if chosen.role is not None else []
    return [*chosen.overrides, *role]


def _load(path: pathlib.Path | None, overrides: list[str]) -> config.Settings:
    try:
        return config.load(path, os.environ, overrides)
    except config.ConfigError as error:
        hint = "no --config FILE was given; to try things out, start `quorate-broker dev`"
        _refuse(error, hint if path is None else "")


def _refuse(error: config.ConfigError, hint: str = "") -> NoReturn:
    for problem in error.problems:
        print(f"quorate-broker: {problem}", file=sys.stderr)
    if hint:
        print(f"quorate-broker: {hint}", file=sys.stderr)
    sys.exit(EXIT_CONFIG)


def _serve(
    dynamic_config: config.DynamicConfig,
    beside: Coroutine[None, None, None] | None = None,
    startup: Startup | None = None,
) -> int:
    """Run one node. The coroutine `beside` runs concurrently until the node stops."""
    with asyncio.Runner(loop_factory=long_passes.MeteredLoop) as runner:
        stop = asyncio.Event()
        for number in (signal.SIGTERM, signal.SIGINT):  # they may arrive during the imports
            runner.get_loop().add_signal_handler(number, stop.set)
        if path := os.environ.get(liveness_file.VARIABLE):
            liveness_file.keep_writing(runner.get_loop(), path)
        return runner.run(_run(_prepare_node(dynamic_config, stop, startup), beside))


async def _run(node: Coroutine[None, None, int], beside: Coroutine[None, None, None] | None) -> int:
    async with asyncio.TaskGroup() as tasks:
        following = tasks.create_task(beside) if beside is not None else None
        code = await node
        if following is not None:
            following.cancel()
    return code


def _prepare_node(
    dynamic_config: config.DynamicConfig, stop: asyncio.Event, startup: Startup | None
) -> Coroutine[None, None, int]:
    """Import a broker or a flanking node. That is too slow for --help, and for an event loop."""
    clock = SystemClock()
    source = random.SystemRandom()  # must be secure: it generates keys
    if dynamic_config.file.node_role == "flanking":
        from quorate_broker.node import flanking

        return flanking.run(dynamic_config.file, clock, source, stop)
    portability.raise_open_file_limit()  # each partition keeps a file open
    with garbage_collector.importing():
        from quorate_broker import node
    return node.run(dynamic_config, clock, source, stop, owns_process=True, startup=startup)


def dev(chosen: argparse.Namespace) -> NoReturn:
    """Run a cluster on this machine, for development and tests.

    Starts one process per node on 127.0.0.1, and prints a line that begins with `ready bootstrap=`
    when the cluster is ready. DIR/node-N/pid has the pid of a node, DIR/node-N/log its log (log.1:
    that of the previous run). QUORATE_... environment variables and --set configure all nodes.
    Ctrl-C stops all.

    For clients in containers or on other machines:
    quorate-broker dev --host 0.0.0.0 --advertise NAME-OR-ADDRESS-OF-THIS-MACHINE
    """
    from quorate_broker.cli import dev as development

    # Arguments after the image's name replace its whole command, including --container.
    if chosen.data is None and _is_working_directory(CONTAINER_DATA):
        development.supervisor.report(
            f"the data is temporary, and is not stored in {CONTAINER_DATA}. In a container, add "
            "--container to keep the data and to serve the published ports"
        )
    # Clusters that run side by side have their own ports, and must not compete for this one.
    has_usual_ports = (
        chosen.proxy_port == development.Options().proxy_port and not chosen.registry_port
    )
    options = development.Options(
        nodes=chosen.nodes,
        flanking=chosen.flanking,
        port=chosen.port + chosen.port_offset,
        admin_port=chosen.admin_port + chosen.port_offset,
        proxy_port=chosen.proxy_port + chosen.port_offset,
        rpc_port=chosen.rpc_port + chosen.port_offset,
        registry_port=chosen.registry_port and chosen.registry_port + chosen.port_offset,
        preferred_registry_port=8081 + chosen.port_offset if has_usual_ports else 0,
        host=chosen.host,
        advertise=chosen.advertise or _name_of_machine(chosen.host),
        internal_port=chosen.internal_port and chosen.internal_port + chosen.port_offset,
        internal_host=chosen.internal_host or _internal_host(chosen),
        data=chosen.data,
        restart=chosen.restart,
        overrides=tuple(chosen.overrides),
        processors=tuple(map(processor_options.from_namespace, chosen.processors)),
    )
    overrides = [development.plan.FORMS_AT_ONCE, *options.overrides]

    def run_node(node: development.plan.Node, startup: Startup) -> int:
        return _run_node(node.config_file, overrides, startup)

    try:
        sys.exit(development.main(options, run_node))
    except config.ConfigError as error:
        _refuse(error)


def processor(chosen: argparse.Namespace) -> NoReturn:
    """Run a Python function on each record of the input topics, until SIGTERM or SIGINT.

    Instances with the same name share the partitions as a consumer group. Errors are logged and
    reported in the status file, and do not end the command. `dev --processor` and the operator run
    this command for you.
    """
    options = processor_options.from_namespace(chosen)
    if mistakes := tuple(options.find_mistakes()):
        _refuse(config.ConfigError(mistakes))
    from quorate_broker.features.processors import supervisor

    logging_setup.Logs().begin(config.Settings())
    asyncio.run(supervisor.run(options, SystemClock()))
    sys.exit()


def tables(chosen: argparse.Namespace) -> NoReturn:
    """Write the topics with table.enable=true to Iceberg tables, until SIGTERM or SIGINT.

    Several instances share the tables. Errors are logged and reported to the brokers, and do not
    end the command. `dev` and the operator run this command for you.
    """
    options = table_options.from_namespace(chosen)
    if mistakes := tuple(options.find_mistakes()):
        _refuse(config.ConfigError(mistakes))
    from quorate_broker.features.tables.writer import supervisor

    logging_setup.Logs().begin(config.Settings())
    with asyncio.Runner() as runner:
        if path := os.environ.get(liveness_file.VARIABLE):
            liveness_file.keep_writing(runner.get_loop(), path)
        runner.run(supervisor.run(options, SystemClock(), random.SystemRandom()))
        os._exit(0)  # a thread may still wait for a server that does not answer


def _is_working_directory(path: str) -> bool:
    try:
        return os.path.samefile(path, os.curdir)
    except OSError:
        return False


def _name_of_machine(host: str) -> str:
    """The default of --advertise if --host is a wildcard."""
    return socket.gethostname() if host in ("0.0.0.0", "::", "") else ""


def _internal_host(chosen: argparse.Namespace) -> str:
    """The default of --internal-host. Docker's default network resolves no names of containers."""
    name = _name_of_machine(chosen.host)
    if not (name and chosen.internal_port):
        return str(chosen.host)
    try:
        return socket.gethostbyname(name)
    except OSError:
        return name


def show_settings(chosen: argparse.Namespace) -> None:
    """List all settings with their descriptions."""
    from quorate_broker.shared.config import document

    match chosen.format:
        case "table":
            print(document.table(os.get_terminal_size().columns if sys.stdout.isatty() else 100))
        case "markdown":
            print(document.markdown())
        case "json":
            print(document.json_text())


def check_settings(chosen: argparse.Namespace) -> NoReturn:
    """Validate a configuration file as `run` does, without starting a node.

    FILE is TOML or JSON; - is standard input. QUORATE_... environment variables and --set apply as
    with `run`. Every error is a line on stderr: FILE: setting: message. A syntax error is reported
    with its line, and hides the other errors of FILE.

    Exit code 0: no errors; 1: errors; 2: FILE cannot be read, or invalid arguments.
    """
    overrides = _overrides(chosen)
    settings, mistakes = config.check(chosen.file, os.environ, overrides)
    for mistake in mistakes:
        print(f"quorate-broker: {mistake}", file=sys.stderr)
    if mistakes:
        unreadable = any(mistake.is_unreadable for mistake in mistakes)
        sys.exit(EXIT_CONFIG if unreadable else EXIT_MISTAKES)
    if settings.without_effect:
        print(f"{chosen.file}: {kafka_settings.describe(settings.without_effect)}")
    for warning in unused_security.find_unused(settings):
        print(f"{chosen.file}: {warning}")
    print(f"{chosen.file}: no mistakes")
    sys.exit()


def inspect_directory(chosen: argparse.Namespace) -> NoReturn:
    """Inspect a data directory without changing it.

    Shows the node's identity, terms and votes, and for each group its checkpoint, members and
    segments: offsets, terms, producers, sizes. Every batch is read and its checksum verified.
    Nothing is written and no lock is taken. DIR may be in use by a running node; writes in progress
    may then look incomplete.

    Exit code 0: no damage; 1: damage found; 2: DIR cannot be inspected.
    """
    from quorate_broker.cli import inspection

    options = inspection.Options(quick=chosen.quick, batches=chosen.batches)
    try:
        report = inspection.inspect(chosen.path, options)
    except inspection.NothingHereError as error:
        print(f"quorate-broker: {error}{_data_directory_hint(chosen.path)}", file=sys.stderr)
        sys.exit(EXIT_CONFIG)
    except OSError as error:
        place = error.filename or chosen.path
        print(f"quorate-broker: {place}: {error.strerror}", file=sys.stderr)
        sys.exit(EXIT_CONFIG)
    inspection.print_report(report, as_json=chosen.json)
    sys.exit(1 if report.all_damage else 0)


def _data_directory_hint(path: str) -> str:
    """Return a hint if `path` is the directory of a `dev` cluster, or is empty."""
    folder = pathlib.Path(path)
    below = sorted(folder.glob("node-*/data"))
    if below:
        return f"; the data directories of `dev` brokers are inside it, such as {below[0]}"
    is_empty = folder.is_dir() and not any(folder.iterdir())
    return "; it is empty: no broker has used it yet" if is_empty else ""


def show_completion(chosen: argparse.Namespace) -> None:
    """Print the completion script for a shell.

    For bash: source <(quorate-broker completion bash)
    """
    import shtab

    print(shtab.complete(_parser(), chosen.shell))


COMMANDS: dict[str, Callable[[argparse.Namespace], None]] = {
    "run": run,
    "run-as-kafka": run_as_kafka,
    "dev": dev,
    "processor": processor,
    "tables": tables,
    "config": show_settings,
    "config check": check_settings,
    "inspect": inspect_directory,
    "completion": show_completion,
}
"""Each command's function, whose docstring is its help."""


class _Parser(usage_errors.Parser):
    """Suggests the right word after a typo. The parser of each command has this class, too."""

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        self._words: Sequence[str] = args
        chosen, unknown = super().parse_known_args(args, namespace)
        self.refuse(unknown)
        return chosen, unknown

    def error(self, message: str) -> NoReturn:
        from quorate_broker.cli import suggestions

        known = self._option_string_actions
        unknown = suggestions.find_unknown_options(self._words, known)
        if "invalid choice" in message and unknown and unknown[0] == self._words[0]:
            self.refuse(unknown)  # argparse has taken the option's value for a command
        lines = [message, *(suggestions.advise_on_option(flag, known) for flag in unknown)]
        words = [*self.prog.split()[1:], *self._words]
        if "COMMAND: invalid choice" in message and (meant := _find_command(words)):
            lines.append(f"Did you mean `{meant}`?")
        super().error("\n".join(filter(None, lines)))


def _find_command(words: Sequence[str]) -> str | None:
    """Return the command that was meant, which may be one of `quorate`."""
    from quorate_broker.cli import suggestions
    from quorate_broker.cli.grammar import index

    for name in " ".join(words[:2]), words[0]:
        if name in index.COMMANDS:
            return f"quorate {name}"
    if words[0] in index.FAMILIES and (len(words) == 1 or words[1].startswith("-")):
        return f"quorate {words[0]} --help"
    typed = " ".join(words[:2]) if words[0] in COMMANDS else words[0]
    meant = suggestions.find_similar(typed, COMMANDS)
    if not meant and (meant := suggestions.find_similar(" ".join(words[:2]), index.COMMANDS)):
        return f"quorate {meant}"
    return meant and f"quorate-broker {meant}"


def _parser() -> argparse.ArgumentParser:
    about = "A Kafka-compatible message broker that replicates with Raft."
    others = "To administer a cluster, use `quorate`."
    root = _Parser("quorate-broker", description=about, epilog=others, allow_abbrev=False)
    root.add_argument("--version", action=Version, nargs=0, help="Print the version.")
    families = {"": root.add_subparsers(metavar="COMMAND", required=True)}
    parsers = {}
    for name, handler in COMMANDS.items():
        family, _, word = name.rpartition(" ")
        text = inspect.getdoc(handler) or ""
        parser = parsers[name] = families[family].add_parser(
            word,
            help=text.partition("\n")[0],
            description=text,
            formatter_class=argparse.RawDescriptionHelpFormatter,
            allow_abbrev=False,
        )
        parser.set_defaults(handler=handler)
        for option in OPTIONS[name]:
            metavar = None if "choices" in option.more else option.metavar
            kind: dict[str, Any] = (
                {"action": "store_true"} if metavar == "" else {"metavar": metavar}
            )
            parser.add_argument(*option.flags, help=option.about, **kind, **option.more)
        if handler is show_settings:
            families[name] = parser.add_subparsers(metavar="[check FILE]")
    processor_options.add_to_dev(parsers["dev"].add_argument)
    processor_options.add_processing(parsers["processor"].add_argument)
    processor_options.add_deployment(parsers["processor"].add_argument)
    table_options.add_all(parsers["tables"].add_argument)
    return root


def _choose_in_image(words: Sequence[str]) -> Sequence[str]:
    from quorate_broker.cli.kafka_image import entry

    try:
        return entry.choose_command(words)
    except config.ConfigError as error:
        _refuse(error)


def main(arguments: Sequence[str] | None = None) -> None:
    """The console script."""
    prepare_output()
    try:
        _run_command(sys.argv[1:] if arguments is None else arguments)
    except KeyboardInterrupt:  # a server has not installed its signal handlers yet
        sys.exit(128 + signal.SIGINT)


def _run_command(words: Sequence[str]) -> None:
    with printing("quorate-broker"):
        if local_broker.is_passed_on(words):
            sys.exit(local_broker.run(words))
        parser = _parser()
        if not words:
            parser.print_help(sys.stderr)  # argparse's error would not list the commands
        elif words[0] not in ("run", "processor", "tables") and os.path.exists(image_files.RUN):
            words = _choose_in_image(words)
        chosen = parser.parse_args(words)
        if chosen.handler is dev and chosen.container:
            chosen = parser.parse_args([words[0], *CONTAINER_DEFAULTS, *words[1:]])
        if chosen.handler not in (run, run_as_kafka, dev, processor, tables):
            chosen.handler(chosen)
            return
    # Servers run outside of `printing`, which would report their I/O errors as failed writes to
    # stdout.
    chosen.handler(chosen)


if __name__ == "__main__":
    main()
