"""Runs the request tests of Apache Kafka's own test jar, through the adapter in `adapter/`.

Each test gets a new cluster with the size and the settings that it asks for. Read next:
`adapter/ExternalCluster.java`.
"""

from __future__ import annotations

import pathlib
import re
import shutil
import subprocess
import zipfile
import zlib
from collections.abc import Sequence

import cluster_server
import sources

from quorate_testkit.broker.kafka import kafka_jars
from quorate_testkit.broker.kafka.suite_results import Results

ADAPTER = pathlib.Path(__file__).parent / "adapter"
POM = ADAPTER / "pom.xml"
CLASSES = re.compile(r"kafka/server/(\w+(Request(?!Handler)|ProtocolMigration)[\w$]*Test)\.class")
"""Matches the classes that send requests to brokers."""
SETS_JAAS = re.compile(r"\.(Sasl|DelegationToken)")
"""Matches the classes that replace the JVM's login configuration, so they cannot run together."""
EXTENSIONS = "adapter.ClusterTests\nadapter.HarnessTests\n"
JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms1g", "-Xmx3g")
THREADS = 3
"""The number of test classes that run at the same time. The tests mostly wait."""


def bring() -> pathlib.Path:
    """Downloads the jars and compiles the adapter. Returns the folder of its classes."""
    files = sorted(ADAPTER.glob("*.java"))
    digest = zlib.crc32(b"".join(file.read_bytes() for file in (POM, *files)))
    classes = sources.folder(f"adapter-{digest:08x}")
    services = classes / "META-INF/services/org.junit.jupiter.api.extension.Extension"
    if not services.exists():
        options = ["-proc:none", "-cp", f"{kafka_jars.fetch(POM)}/*", "-d", str(classes)]
        options += [f"-J{option}" for option in JVM]
        subprocess.run([kafka_jars.program("javac"), *options, *files], check=True)
        services.parent.mkdir(parents=True, exist_ok=True)
        services.write_text(EXTENSIONS)
    return classes


def run(classes: pathlib.Path, system: str, logs: pathlib.Path, only: Sequence[str]) -> Results:
    """Runs the tests, methods or classes in `only`, or else all request tests."""
    jars, results, temporary = kafka_jars.fetch(POM), logs / "results.tsv", logs / "tmp"
    temporary.mkdir()
    command = [kafka_jars.program("java"), *JVM, f"-Djava.io.tmpdir={temporary}"]
    command += [f"-Dadapter.system={system}", f"-Dadapter.port={cluster_server.PORT}"]
    command += ["-Djunit.jupiter.execution.timeout.mode=disabled"]  # the adapter has its own limit
    command += ["-cp", f"{classes}:{jars}/*", "adapter.Run", str(results), str(THREADS)]
    names = [f"kafka.server.{name}" for name in only or list_classes(jars)]
    if in_turn := ",".join(filter(SETS_JAAS.search, names)):
        command.append(in_turn)
    command += [name for name in names if not SETS_JAAS.search(name)]
    with cluster_server.serving(logs / "clusters"), (logs / "output").open("wb") as output:
        subprocess.run(command, cwd=temporary, stdout=output, stderr=output, check=True)
    shutil.rmtree(temporary)
    return dict(line.split("\t") for line in results.read_text().splitlines())


def list_classes(jars: pathlib.Path) -> list[str]:
    with zipfile.ZipFile(jars / f"kafka_2.13-{kafka_jars.version()}-test.jar") as jar:
        return sorted(found[1] for name in jar.namelist() if (found := CLASSES.fullmatch(name)))
