"""Runs a steady load from a client pod during faults: it produces numbers and reads them back.

The script (`scripts/load.py`) produces with acks=all. It runs detached in the pod and is controlled
through two named pipes, so that it keeps running while the API server is down or unreachable. Every
query is a separate `kubectl exec`.
"""

import dataclasses
import json
import subprocess
from collections.abc import Mapping

from quorate_testbed import kube

DEFAULT_PATIENCE_S = 40
"""aiokafka's default request timeout: how long a client waits without configuration."""
BUSY, LIGHT = 100, 20
"""Records per second. A busy load has records in flight when a broker is killed, and costs half a
core. A light load suits long procedures, which only need clients that keep writing."""
RESPONSE_TIMEOUT_S = 70
FINISH_S = 120
START = """
cat >/tmp/load.py && cd /tmp && rm -f "$2".in "$2".out && mkfifo "$2".in "$2".out || exit
nohup python3 load.py "$@" <>"$2".in 1<>"$2".out 2>"$2".err &
echo $! >"$2".pid
"""
ASK = """
cd /tmp && grep -q '^State:.[^Z]' "/proc/$(cat "$1".pid)/status" &&
    said=$(timeout "$3" sh -c 'echo "$2" >"$1".in && head -n 1 "$1".out' ask "$1" "$2") &&
    [ -n "$said" ] && echo "$said" && exit
cat "$1".err >&2; exit 1
"""
"""Sends a query, after checking that the script still runs. The pod's first process does not reap
children, so an ended script remains as a zombie, and a pipe without a reader blocks its writer."""
DRAIN = 'cd /tmp && timeout 1 cat "$1".out >/dev/null; true'
END = 'cd /tmp && kill -KILL "$(cat "$1".pid)" 2>/dev/null; rm -f "$1".*'


@dataclasses.dataclass(frozen=True, slots=True)
class Written:
    """What was written and what was read back from the beginning of each partition."""

    acknowledged: int
    failed: list[str]
    """Errors that reached the application, after all retries of the client."""
    read: int
    lost: list[int]
    """Acknowledged numbers that were not read at their acknowledged offset."""
    gaps: list[str]
    """Offsets that are missing."""
    disordered: list[str]
    """Numbers that appear after a greater number of their partition, or appear twice."""
    slowest_ms: int

    def check(self) -> None:
        """Asserts that no client saw an error, and that every acknowledged record is readable
        exactly once, in the order of writing."""
        assert not self.failed, self
        assert self.acknowledged > 0, self
        assert self.read >= self.acknowledged, self
        assert not self.lost, self
        assert not self.gaps, self
        assert not self.disordered, self


@dataclasses.dataclass(frozen=True, slots=True)
class Load:
    """Controls a script that produces consecutive numbers to a topic, and checks the results."""

    client: kube.ClientPod
    topic: str
    per_second: int = BUSY

    def start(self, bootstrap: str, patience_s: int, security: Mapping[str, str]) -> None:
        """Starts the script. `security` has user, password and ca, or is empty for plaintext."""
        signs_in = json.dumps(security) if security else ""
        arguments = (bootstrap, self.topic, str(patience_s), str(self.per_second), signs_in)
        self.client.run("sh", "-c", START, "load", *arguments, stdin=kube.script("load.py"))

    def goes_on(self) -> int:
        """Waits until each partition has acknowledged a record that was sent after this call.

        Returns the number of acknowledged records. Raises CommandError with the script's output if
        the wait takes too long.
        """
        acknowledged: int = json.loads(self._ask("", RESPONSE_TIMEOUT_S))[0]
        return acknowledged

    def slowest_s(self) -> float:
        """Waits like `goes_on`, and returns the latency of the slowest acknowledgement since the
        last call of either method."""
        slowest_ms: int = json.loads(self._ask("", RESPONSE_TIMEOUT_S))[1]
        return slowest_ms / 1000

    def finish(self) -> Written:
        """Waits like `goes_on`, ends the load, and checks the records that were written."""
        self.goes_on()
        written = Written(**json.loads(self._ask("end", FINISH_S)))
        written.check()
        return written

    def end(self) -> None:
        """Kills the script, whatever it is doing."""
        self.client.run("sh", "-c", END, "load", self.topic)

    def _ask(self, line: str, deadline_s: int) -> str:
        words = ("sh", "-c", ASK, "load", self.topic, line, str(deadline_s))
        try:
            return self.client.run(*words, stdin="", timeout_s=deadline_s + 30)
        except subprocess.TimeoutExpired:
            if line:
                raise
        # The command in the pod has a shorter timeout, so it has ended and the result was lost.
        self.client.run("sh", "-c", DRAIN, "load", self.topic)
        return self.client.run(*words, stdin="", timeout_s=deadline_s + 30)
