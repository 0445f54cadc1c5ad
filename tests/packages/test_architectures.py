"""An image's build context for another machine has only that machine's libraries."""

import pytest

from quorate_testbed import images, native

pytestmark = pytest.mark.process
ELF_MACHINES = {"x86_64": 0x3E, "aarch64": 0xB7}


def test_the_packages_of_an_image_are_those_of_its_architecture(tmp_path):
    other = next(machine for machine in images.MACHINES.values() if machine != native.MACHINE)
    context = images.make_context(images.IMAGES["operator"], tmp_path / "context", other)
    found = {int.from_bytes(path.read_bytes()[18:20], "little") for path in context.rglob("*.so")}
    assert found == {ELF_MACHINES[other]}
