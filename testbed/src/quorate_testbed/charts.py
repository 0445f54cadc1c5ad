"""Locates the charts of this repository, and renders them with Helm and kustomize.

Next: `install.py`, which installs them in a cluster.
"""

import os
import subprocess
from pathlib import Path
from typing import Any

import yaml

from quorate_testbed import binaries, paths
from quorate_testbed.shell import GO_RUNTIME

FOLDER = paths.REPOSITORY / "charts"
CRDS = FOLDER / "quorate-crds"
OPERATOR = FOLDER / "quorate-operator"
CLUSTER = FOLDER / "quorate-cluster"
ALL = (CRDS, OPERATOR, CLUSTER)
KUSTOMIZATION = paths.REPOSITORY / "deploy"

Json = dict[str, Any]


def helm(*arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    command = [str(binaries.tool("helm")), *arguments]
    variables = os.environ | GO_RUNTIME
    return subprocess.run(
        command, capture_output=True, text=True, check=False, input=stdin, env=variables
    )


def template(
    chart: Path, *arguments: str, release: str = "quorate-operator", stdin: str = ""
) -> subprocess.CompletedProcess[str]:
    """Runs `helm template`, without a cluster. With `--values=-`, the values come from `stdin`."""
    words = ("template", release, str(chart), "--namespace=quorate-system", *arguments)
    return helm(*words, stdin=stdin)


def version() -> str:
    """Returns the image tag that the charts install by default."""
    chart = yaml.safe_load((OPERATOR / "Chart.yaml").read_text())
    return str(chart["appVersion"])


def documents(text: str) -> list[Json]:
    return [one for one in yaml.load_all(text, yaml.CSafeLoader) if one]


def kustomize(folder: Path) -> str:
    command = [str(binaries.tool("kubectl")), "kustomize", str(folder)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout
