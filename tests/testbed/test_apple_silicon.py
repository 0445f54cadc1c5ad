"""The test bed accepts the names that macOS has for its system and processor."""

import sys

from quorate_testbed.shell import run

PROGRAM = """
import pathlib, platform, sys
platform.machine, platform.system = lambda: "arm64", lambda: "Darwin"
from quorate_testbed import images, native
folder = pathlib.Path(sys.argv[1])
images._install(folder, ["--offline", "--requirement", "/dev/null"], native.MACHINE)
try:
    native._compile(native.MACHINE, folder)
except native.BedError as error:
    print(native.MACHINE, error)
"""


def test_images_get_packages_for_arm64_and_no_extension_for_macos(tmp_path):
    printed = run([sys.executable, "-c", PROGRAM, tmp_path])
    assert printed == "aarch64 it can be built only on Linux\n"
