"""The version is set in one place, and `make generate` writes it everywhere else."""

import re
import shutil
import subprocess

import pytest

from quorate_operator import settings
from quorate_testbed import charts, paths
from quorate_testbed.progress import BedError
from quorate_testbed.release import version

ROOT = paths.REPOSITORY
SEARCHED = ("*.toml", "*.yaml", "*.yml", "*Dockerfile", "Makefile", "README.md")
GENERATED_FROM_CHARTS = ("deploy/operator.yaml", "tests")
MEASURED = re.compile(r"^## Figures\n.*?(?=^## )", re.M | re.S)
"""The README's figures name the version that was measured."""


def test_every_copy_is_current():
    assert list(version.find_outdated()) == [], "run `make generate`"
    assert charts.version() == version.read()


def test_the_operator_runs_brokers_of_its_own_version_by_default():
    (option,) = (one for one in settings.OPTIONS if one.flag == "--broker-tag")
    assert option.default == version.read()


def test_a_new_version_takes_one_edit(tmp_path):
    current = version.read()
    excluded = [f":!{name}" for name in GENERATED_FROM_CHARTS]
    search = ["git", "grep", "-lwF", current, "--", *SEARCHED, *excluded]
    names = subprocess.check_output(search, cwd=ROOT, text=True).split()
    assert {"broker/pyproject.toml", "charts/quorate-crds/Chart.yaml", "README.md"} < set(names)
    for name in [*names, "uv.lock"]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    source = tmp_path / "pyproject.toml"
    source.write_text(source.read_text().replace(f'version = "{current}"', 'version = "98.7.6"'))
    version.write_copies(tmp_path)
    texts = {name: (tmp_path / name).read_text() for name in names}
    assert [name for name in names if current in MEASURED.sub("", texts[name])] == []
    assert 'name = "quorate-broker"\nversion = "98.7.6"' in (tmp_path / "uv.lock").read_text()


@pytest.mark.parametrize("text", ["1.0", "v1.0.0", "1.0.0rc1"])
def test_a_version_that_a_chart_or_a_wheel_cannot_have_is_refused(tmp_path, text):
    (tmp_path / "pyproject.toml").write_text(f'[project]\nversion = "{text}"\n')
    with pytest.raises(BedError, match=f"'{text}'; write it as MAJOR.MINOR.PATCH"):
        version.read(tmp_path)
