"""`quorate-operator`: builds the operator's components and runs them until the process is stopped.

Several operator processes may run, but only one is active (`runtime/leadership/lease.py`). The
active process runs three things concurrently: kopf (an operator framework), one worker per cluster,
and the resync. kopf watches Kubernetes objects and wakes the workers. A worker runs a reconcile
pass when it is woken. The resync periodically lists objects to find changes whose watch events were
missed. When any of the three ends unexpectedly, the process exits and is restarted; brokers are not
affected.

Read next: `runtime/leadership/lease.py`, `runtime/watches/handlers.py`,
`runtime/watches/resync.py`, `runtime/workers.py`, `runtime/cluster/reconcile.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import gc
import importlib.metadata
import logging
import os
import random
import signal
import sys
from typing import Final, NoReturn

import kopf

from quorate_operator.cli.io_errors import reporting_io_errors
from quorate_operator.clients import access
from quorate_operator.clients.access import NoAccess
from quorate_operator.clients.admin import HttpAdmin
from quorate_operator.clients.brokers import Brokers
from quorate_operator.clients.kube import Kube, KubeError
from quorate_operator.clock import Clock, SystemClock
from quorate_operator.exception_groups import first_exception
from quorate_operator.metrics import ACTIVE
from quorate_operator.runtime import health, passes
from quorate_operator.runtime.budget import Budget
from quorate_operator.runtime.cluster.certificates import RANDOMNESS
from quorate_operator.runtime.health import HealthMonitor, PortTaken
from quorate_operator.runtime.leadership.lease import Lease, LeaseLost
from quorate_operator.runtime.topics_and_users.user_secrets import UserSecrets
from quorate_operator.runtime.watches import handlers, resource_index
from quorate_operator.runtime.watches.deleted_namespaces import DeletedNamespaces
from quorate_operator.runtime.watches.metadata_watch import follow_resources
from quorate_operator.runtime.watches.object_versions import ObjectVersions
from quorate_operator.runtime.watches.resync import KINDS, Resync
from quorate_operator.runtime.watches.watch_events import WatchEventFilter
from quorate_operator.runtime.watches.watch_thread import Handover, watch
from quorate_operator.runtime.workers import Workers
from quorate_operator.settings import Settings, SettingsError, load, parser

LOGGER: Final = logging.getLogger("quorate_operator")
SECURITY_GROUP: Final = "security.openshift.io"
RETRY_S: Final = 2.0


def main() -> None:
    with reporting_io_errors("quorate-operator"):
        if parser().parse_args().version:
            print(f"quorate-operator {importlib.metadata.version('quorate-operator')}")
            return
    try:
        settings = load(os.environ, sys.argv[1:])
    except SettingsError as error:
        _exit_with_error(error)
    logging.basicConfig(
        level=settings.log_level.upper(), format="%(asctime)s %(levelname)s %(name)s: %(message)s"
    )
    logging.getLogger("kopf").setLevel(logging.WARNING)
    # Exclude the objects that were created at import time from garbage collection, since they are
    # never freed. Python runs a full collection only after the number of tracked objects has grown
    # by a quarter. With fewer tracked objects, collections run sooner, so the process uses less
    # memory.
    gc.collect()
    gc.freeze()
    try:
        asyncio.run(run(settings, SystemClock()))
    except* LeaseLost as lost:
        print(f"stopping: {first_exception(lost)}", file=sys.stderr)
        sys.exit(1)
    except* (NoAccess, PortTaken) as errors:
        _exit_with_error(first_exception(errors))


def _exit_with_error(why: BaseException) -> NoReturn:
    print(f"quorate-operator: {why}", file=sys.stderr)
    sys.exit(2)


async def run(settings: Settings, clock: Clock) -> None:
    """Waits on standby for the leader election Lease, and then runs as the active operator.

    The function ends when the process is stopped or loses the Lease.
    """
    target = await access.find(settings.reach, os.environ)
    place = (settings.lease_namespace or target.namespace or "default", settings.lease_name)
    where = ", ".join(settings.namespaces) or "all namespaces"
    acts = f"manages {where} of {target.what}; lease {'/'.join(place)}"
    if target.inside:
        LOGGER.info("%s", acts)
    else:  # always print which Kubernetes cluster is managed, whatever the log level
        print(f"quorate-operator: {acts}", file=sys.stderr, flush=True)
    health_monitor = HealthMonitor(clock)
    stop = _stop_by_signal()
    async with (
        contextlib.aclosing(Kube(target.configuration)) as unguarded,
        health.serve(health_monitor, settings.http_port),
        asyncio.TaskGroup() as group,
    ):
        beat = group.create_task(_record_heartbeats(health_monitor))
        lease = Lease(unguarded, place, settings.identity, clock)
        health_monitor.describe = lease.describe
        if await _wait_for_lease(group, lease, health_monitor, stop):
            keeper = group.create_task(lease.keep())
            await _run_as_active(target, settings, clock, health_monitor, lease, stop)
            keeper.cancel()
            await lease.release()
        beat.cancel()


def _stop_by_signal() -> asyncio.Event:
    """Returns an event that SIGTERM and SIGINT set."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    return stop


async def _wait_for_lease(
    group: asyncio.TaskGroup, lease: Lease, health_monitor: HealthMonitor, stop: asyncio.Event
) -> bool:
    """Waits for the lease. Returns False if the process was stopped first."""
    waiting = group.create_task(lease.acquire())
    stopping = group.create_task(stop.wait())
    health_monitor.standby = True
    await asyncio.wait([waiting, stopping], return_when=asyncio.FIRST_COMPLETED)
    won = waiting.done() and waiting.exception() is None
    for task in (waiting, stopping):
        task.cancel()
    health_monitor.record_attempt()
    health_monitor.standby = False
    ACTIVE.set(int(won))
    return won


async def _run_as_active(
    target: access.Target,
    settings: Settings,
    clock: Clock,
    health_monitor: HealthMonitor,
    lease: Lease,
    stop: asyncio.Event,
) -> None:
    async with (
        contextlib.aclosing(Kube(target.configuration, lease.may_write)) as kube,
        contextlib.aclosing(Kube.for_watches(target.configuration)) as watcher,
        Brokers() as brokers,
        asyncio.TaskGroup() as group,
    ):
        budget = Budget(settings.rollouts)
        # The brokers' NetworkPolicy admits the operator by its namespace. Outside of Kubernetes,
        # the operator has no namespace of its own.
        home = target.namespace if target.inside else settings.lease_namespace
        assigned = await assigns_users(kube, health_monitor, stop)
        image = dataclasses.replace(settings.image, namespace=home, assigns_users=assigned)
        versions = ObjectVersions(kube, "Secret")
        mirror_secrets = ObjectVersions(kube, "Secret")
        resources = passes.PassResources(
            lease.where,
            settings.namespaces,
            image,
            kube,
            HttpAdmin(brokers),
            UserSecrets(kube, random.SystemRandom(), RANDOMNESS, versions),
            mirror_secrets,
            budget,
            health_monitor,
            clock,
            resource_index.build(),
        )
        cluster_passes, with_finalizers = passes.build(resources)
        health_monitor.describe = cluster_passes.claims.describe
        workers = Workers(group, cluster_passes, brokers, clock)
        workers.namespaces = settings.namespaces
        listed = asyncio.Event()
        lister = Resync(kube, settings.namespaces, workers, health_monitor, budget)
        lister.indexes = resources.indexes
        resync = group.create_task(lister.run(listed))
        news = WatchEventFilter(health_monitor, workers.wake, resources.indexes)
        handover = Handover(news)
        watching = group.create_task(
            watch(lambda: _watch(target, settings, clock, handover), listed)
        )
        topics, _ = with_finalizers
        tracked = (versions, mirror_secrets, topics.config_maps)
        looking = [group.create_task(one.run(watcher, workers.wake)) for one in tracked]
        filling = group.create_task(_fill_indexes(watcher, settings, news, listed))
        deleted = DeletedNamespaces(watcher, with_finalizers, workers.wake)
        releasing = group.create_task(deleted.run(settings.namespaces))
        await stop.wait()
        LOGGER.info("stopping")
        for task in (watching, resync, *looking, filling, releasing):
            task.cancel()
        workers.stop()


async def assigns_users(kube: Kube, health_monitor: HealthMonitor, stop: asyncio.Event) -> bool:
    """Whether the platform assigns user IDs to pods. OpenShift does, and rejects pods that set
    their own user ID. The check is retried until it succeeds, because pods cannot be rendered
    without the result.
    """
    while not stop.is_set():
        health_monitor.record_attempt()
        try:
            return await kube.has_group(SECURITY_GROUP)
        except KubeError as error:
            LOGGER.warning("cannot discover the API group %s: %s", SECURITY_GROUP, error.message)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RETRY_S):
                await stop.wait()
    return False


async def _watch(
    target: access.Target, settings: Settings, clock: Clock, handover: Handover
) -> None:
    """Runs kopf until it exits."""
    await kopf.operator(
        registry=handlers.registry(
            handover, lambda: access.connection(target.configuration, clock.now())
        ),
        settings=handlers.settings(),
        standalone=True,
        clusterwide=not settings.namespaces,
        namespaces=settings.namespaces,
    )


async def _fill_indexes(
    watcher: Kube, settings: Settings, news: WatchEventFilter, listed: asyncio.Event
) -> None:
    """Runs the watches of the topics and users. Like kopf's, they begin after the first list."""
    await listed.wait()
    async with asyncio.TaskGroup() as group:
        for plural in resource_index.INDEXED:
            receive = functools.partial(news.deliver_resource, plural)
            for namespace in dict.fromkeys(settings.namespaces) or (None,):
                group.create_task(follow_resources(watcher, KINDS[plural], namespace, receive))


async def _record_heartbeats(health_monitor: HealthMonitor) -> None:
    while True:
        health_monitor.beat()
        await asyncio.sleep(health.HEARTBEAT_INTERVAL_S)


if __name__ == "__main__":
    main()
