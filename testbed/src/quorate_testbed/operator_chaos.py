"""Kills the operator repeatedly, at times that a seed determines.

A test must have the same result despite this, since each new operator knows only what it observes.

The kubelet doubles its delay after each crash of a container, up to five minutes. On versions that
cannot limit this delay, every other kill is a deletion of the pod, which resets the delay.
"""

import contextlib
import random
import threading
from collections.abc import Iterator

from quorate_testbed import cluster, product, versions
from quorate_testbed.kube import Json, Kubectl
from quorate_testbed.local import release
from quorate_testbed.progress import BedError
from quorate_testbed.shell import CommandError

LABEL = "app.kubernetes.io/name=quorate-operator"
EVERY_S = (2.0, 15.0)
"""The range of an operator's lifetime. Python starts within a few seconds here, so lifetimes of all
lengths occur."""


class OperatorChaos:
    """Kills ready operator pods until it is stopped. `kills` counts them."""

    def __init__(self, kubectl: Kubectl, seed: int) -> None:
        self.kills = 0
        self._kubectl = kubectl
        self._random = random.Random(seed)
        self._resets_back_off = has_long_back_off(kubectl.cluster)
        self._stop = threading.Event()

    def run(self) -> None:
        lives_s = self._random.uniform(0, EVERY_S[0])  # so that short tests see a kill, too
        while not self._stop.wait(lives_s):
            lives_s = self._random.uniform(*EVERY_S)
            with contextlib.suppress(CommandError, BedError):  # the API server may be down
                self._kill()

    def stop(self) -> None:
        self._stop.set()

    def _kill(self) -> None:
        for pod in filter(ready, self._kubectl.list("pods", LABEL)):
            name = pod["metadata"]["name"]
            if self._resets_back_off and product.restarts(pod):
                self._kubectl("delete", "pod", name)
            else:
                self._kubectl.cluster.kill(name, namespace=self._kubectl.namespace)
                self.kills += 1


def has_long_back_off(target: cluster.Cluster) -> bool:
    return versions.minor(target.version()) < release.SHORT_BACK_OFF


def ready(pod: Json) -> bool:
    conditions = pod["status"].get("conditions", [])
    return any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)


@contextlib.contextmanager
def operator_chaos(target: cluster.Cluster, namespace: str, seed: int) -> Iterator[OperatorChaos]:
    """The operator is killed at random while the block runs."""
    running = OperatorChaos(Kubectl(target, namespace), seed)
    thread = threading.Thread(target=running.run, name="operator_chaos", daemon=True)
    thread.start()
    try:
        yield running
    finally:
        running.stop()
        thread.join()
