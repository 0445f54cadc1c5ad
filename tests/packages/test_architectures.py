"""Images and wheels for the other of x86-64 and arm64. Its programs run under QEMU."""

import os
import sys
import zipfile

import pytest

from quorate_testbed import base, binaries, debian, images, native, paths
from quorate_testbed.shell import run

pytestmark = pytest.mark.process
ELF_MACHINES = {"x86_64": 0x3E, "aarch64": 0xB7}
ARCHITECTURE, OTHER = next(pair for pair in images.MACHINES.items() if pair[1] != native.MACHINE)
TARGET, LINKER = f"{OTHER}-unknown-linux-gnu", f"{OTHER}-linux-gnu-gcc"
CPUS = {"x86_64": "max", "aarch64": "neoverse-n1"}
"""QEMU's default for arm64 authenticates pointers, which takes ten times as long."""
STARTER = """#!/bin/sh
export PYTHONPATH={context}/package:{context}/dependencies
unset PYTHONDONTWRITEBYTECODE
exec qemu-{machine} -cpu {cpu} -L {root} {root}/usr/bin/python{version} "$@"
"""


def read_machine(library):
    return int.from_bytes(library[18:20], "little")


def list_machines(context):
    return {read_machine(path.read_bytes()) for path in context.rglob("*.so")}


def test_the_packages_of_an_image_are_those_of_its_architecture(tmp_path):
    context = images.make_context(images.IMAGES["operator"], tmp_path / "context", OTHER)
    assert list_machines(context) == {ELF_MACHINES[OTHER]}


@pytest.fixture
def cross_compiler():
    debian.install(
        {
            f"gcc-{OTHER.replace('_', '-')}-linux-gnu": LINKER,
            f"libc6-dev-{ARCHITECTURE}-cross": f"/usr/{OTHER}-linux-gnu/include/stdio.h",
        }
    )
    run(["rustup", "target", "add", TARGET])


def make_emulated_python(folder, context):
    """The images' Python with the packages of this context."""
    debian.install({"qemu-user": f"qemu-{OTHER}", "mmdebstrap": "mmdebstrap"})
    root, starter = folder / "root", folder / "python"
    base.unpack(("python3", "base-files", "libstdc++6"), root, f"--architectures={ARCHITECTURE}")
    fields = {"context": context, "machine": OTHER, "root": root, "version": images.PYTHON}
    starter.write_text(STARTER.format(cpu=CPUS[OTHER], **fields))
    starter.chmod(0o755)
    return starter


@pytest.mark.full
@pytest.mark.timeout(1_800)
@pytest.mark.usefixtures("cross_compiler")
def test_the_brokers_of_an_image_pass_the_tests_of_the_native_data_path(tmp_path):
    context = images.make_context(images.IMAGES["broker"], tmp_path / "context", OTHER)
    assert (context / "package" / native.FILE).exists()
    assert list_machines(context) == {ELF_MACHINES[OTHER]}
    python = make_emulated_python(tmp_path, context)
    assert run([python, "-c", "import platform; print(platform.machine())"]).strip() == OTHER
    tests = ("tests/broker/processes/test_data_path.py", f"--basetemp={tmp_path / 'tests'}")
    run(
        [sys.executable, "-m", "pytest", *tests],
        environment=os.environ | {"QUORATE_TEST_PYTHON": str(python)},
        directory=paths.REPOSITORY,
        timeout_s=1_200,
    )


@pytest.mark.full
@pytest.mark.usefixtures("cross_compiler")
def test_a_wheel_has_the_extension_for_its_architecture(tmp_path):
    variables = {
        f"CARGO_TARGET_{TARGET.upper().replace('-', '_')}_LINKER": LINKER,
        "CARGO_TARGET_DIR": str(tmp_path / "target"),
        "MATURIN_PEP517_ARGS": f"--target {TARGET}",
    }
    command = [binaries.uv(), "build", "--wheel", "--out-dir", tmp_path, native.SOURCES]
    run(command, environment=os.environ | variables)
    (wheel,) = tmp_path.glob(f"quorate_native-*-cp311-abi3-*{OTHER}.whl")
    with zipfile.ZipFile(wheel) as archive:
        (library,) = (archive.read(name) for name in archive.namelist() if name.endswith(".so"))
    assert read_machine(library) == ELF_MACHINES[OTHER]
