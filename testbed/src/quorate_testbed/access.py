"""Runs kubectl, helm and port-forward with a kubeconfig. Both providers share this code."""

import contextlib
import json
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from quorate_testbed import binaries, versions
from quorate_testbed.progress import BedError
from quorate_testbed.shell import GO_RUNTIME, CommandError, run


class Access:
    """The part of `quorate_testbed.cluster.Cluster` that needs no more than a kubeconfig."""

    name: str

    @property
    def kubeconfig_path(self) -> Path:
        raise NotImplementedError

    def kubectl(self, *args: str, stdin: str | None = None, timeout_s: float = 120) -> str:
        return self._run("kubectl", *args, stdin=stdin, timeout_s=timeout_s)

    def read(self, path: str) -> dict[str, Any] | None:
        try:
            found: dict[str, Any] = json.loads(self.kubectl("get", f"--raw={path}"))
        except CommandError as error:
            if "(NotFound)" in error.stderr:
                return None
            raise
        return found

    def helm(self, *args: str, timeout_s: float = 300) -> str:
        return self._run("helm", *args, timeout_s=timeout_s)

    def nodes(self) -> list[str]:
        listed = self.kubectl("get", "nodes", "--output=jsonpath={.items[*].metadata.name}")
        return sorted(listed.split())

    def version(self) -> str:
        return str(json.loads(self.kubectl("get", "--raw=/version"))["gitVersion"])

    def check_version(self) -> None:
        """Raises BedError if the cluster runs a different version than the one requested."""
        if not versions.is_wanted(running := self.version()):
            raise BedError(
                f"the cluster {self.name!r} runs Kubernetes {running}, and {versions.SETTING} asks "
                f"for {versions.requested()}: remove it first, or choose another name"
            )

    @contextlib.contextmanager
    def port_forward(self, target: str, port: int, *, namespace: str) -> Iterator[int]:
        """Yields a port of 127.0.0.1 that is forwarded to `port` of `target` during the block."""
        forward = ("port-forward", "--address=127.0.0.1", target, f":{port}")
        process = subprocess.Popen(
            self._command("kubectl", "--namespace", namespace, *forward),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert process.stdout is not None
        with process.stdout as lines:
            try:
                first = lines.readline()
                found = re.search(r"127\.0\.0\.1:(\d+)", first)
                if found is None:
                    why = f"{first.strip()}{lines.read().strip()}"
                    raise BedError(f"port-forward to {target}: {why}")
                yield int(found.group(1))
            finally:
                process.terminate()
                process.wait()

    def _run(self, tool: str, *args: str, stdin: str | None = None, timeout_s: float) -> str:
        command = self._command(tool, *args)
        return run(command, environment=os.environ | GO_RUNTIME, stdin=stdin, timeout_s=timeout_s)

    def _command(self, tool: str, *args: str) -> list[str]:
        return [str(binaries.tool(tool)), "--kubeconfig", str(self.kubeconfig_path), *args]
