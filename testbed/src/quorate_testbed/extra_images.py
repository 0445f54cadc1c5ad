"""Images that only long tests need: the broker of another commit, and a Java program.

Unlike those of `images`, they are built in a folder of the test each time.
"""

import os
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from quorate_testbed import base, cluster, images, paths
from quorate_testbed.progress import step
from quorate_testbed.shell import run

BUILD_S = 1800
JAVA = "quorate-java:dev"
JAVA_MODULES = "java.se,jdk.crypto.ec,jdk.management,jdk.unsupported"
"""The modules that Kafka's broker and client need."""


def load_broker_of(revision: str, target: cluster.Cluster, folder: Path) -> None:
    """Loads `quorate-broker:REVISION`, with that commit's dependencies and native extension."""
    source, context, archive = folder / "source", folder / "context", folder / "source.tar"
    source.mkdir(parents=True)
    run(["git", "archive", f"--output={archive}", revision], directory=paths.REPOSITORY)
    run(["tar", "-xf", archive, "-C", source])
    run(
        [sys.executable, "-m", "quorate_testbed", "context", "broker", context],
        environment={**os.environ, "PYTHONPATH": str(source / "testbed" / "src")},
        timeout_s=BUILD_S,
    )
    dockerfile = source / images.IMAGES["broker"].dockerfile
    _build_and_load(f"quorate-broker:{revision}", dockerfile, context, target)


def load_java(
    sources: Sequence[Path], jars: Sequence[Path], target: cluster.Cluster, folder: Path
) -> None:
    """Loads the image `JAVA`, with these sources compiled. It needs a JDK on this machine."""
    context = folder / "context"
    classes = context / "classes"
    classes.mkdir(parents=True)
    for jar in jars:
        shutil.copy(jar, classes)
    if sources:
        run(["javac", "-d", classes, "-cp", f"{classes}/*", *sources], timeout_s=BUILD_S)
    run(
        ["jlink", "--add-modules", JAVA_MODULES, "--output", context / "runtime"], timeout_s=BUILD_S
    )
    _build_and_load(JAVA, paths.REPOSITORY / "testbed/java/Dockerfile", context, target)


def _build_and_load(name: str, dockerfile: Path, context: Path, target: cluster.Cluster) -> None:
    reference, layout = f"{images.REGISTRY}/{name}", context.with_name("layout")
    words = ("--tag", name, "--file", dockerfile, context)
    with step(f"Build and load {name}"):
        if cluster.provider_name() == "kind":
            run(["docker", "build", *words], timeout_s=BUILD_S)
        else:
            base.make()
            options = ("--layers", "--isolation=chroot", "--network=host", "--pull-never")
            base.buildah("bud", *options, "--build-arg", f"BASE={base.name()}", *words)
            stored = f"oci:{layout}:{reference}"
            base.buildah("push", "-q", *images.CHEAPLY, f"localhost/{name}", stored)
        target.load_image(layout, reference)
