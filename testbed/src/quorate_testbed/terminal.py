"""Sets up the shell that the guides assume, for users and for tests.

Its PATH has kubectl and helm, which `binaries.py` provides, the plugin `kubectl quorate` with its
completion, `quorate` and `quorate-broker`.
"""

import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from quorate_testbed import binaries, cluster, kube, paths

SCRIPTS = Path(sys.executable).parent
PROGRAMS = (
    SCRIPTS / "kubectl-quorate",
    SCRIPTS / "quorate",
    SCRIPTS / "quorate-broker",
    paths.REPOSITORY / "examples" / "kubectl_complete-quorate",
)


def exports(target: cluster.Cluster) -> str:
    """Returns the `export` line that a user pastes to point kubectl at `target`."""
    directory = paths.cache() / "bin"
    directory.mkdir(exist_ok=True)
    for program in PROGRAMS:
        paths.link(program, directory / program.name)
    return f"export KUBECONFIG={target.kubeconfig_path} PATH={directory}:$PATH"


def summarize(command: str, code: int, output: str) -> str:
    """Summarizes a failed command in one line, since test reports show only one line."""
    first, *more = command.splitlines()
    last = (output.strip().splitlines() or ["no output"])[-1]
    return f"$ {first}{' …' if more else ''} -> exit code {code}: {last}"


@dataclass(frozen=True, slots=True)
class Shell:
    """bash with kubectl, helm and the plugin on its PATH. kubectl defaults to one namespace."""

    kubectl: kube.Kubectl
    home: Path
    directory: Path = paths.REPOSITORY

    def run(self, command: str, timeout_s: float = 300) -> str:
        """Runs the command and returns its stdout. A failure reports all of its output."""
        tools = [binaries.tool("kubectl").parent, SCRIPTS]
        done = subprocess.run(
            ["bash", "-euc", command],
            cwd=self.directory,
            env={
                "PATH": os.pathsep.join([*map(str, tools), "/usr/bin", "/bin"]),
                "KUBECONFIG": str(self._kubeconfig()),
                "HOME": str(self.home),
            },
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=timeout_s,
        )
        said = done.stdout + done.stderr
        assert done.returncode == 0, f"{summarize(command, done.returncode, said)}\n{said}"
        return done.stdout

    def _kubeconfig(self) -> Path:
        """Returns a copy of the kubeconfig, with the namespace as its default."""
        path = self.home / "kubeconfig"
        if not path.exists():
            path.write_bytes(self.kubectl.cluster.kubeconfig_path.read_bytes())
            path.chmod(0o600)
            self.run(f"kubectl config set-context --current --namespace={self.kubectl.namespace}")
        return path
