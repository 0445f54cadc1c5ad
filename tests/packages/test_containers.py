"""The guide "Run in Docker, Compose or Testcontainers", with podman in place of Docker."""

import json
import shutil
import sys
import tempfile
from pathlib import Path

import pytest

from quorate_testbed import binaries, debian, pages, paths
from quorate_testbed.podman import Podman
from quorate_testkit.broker.processes import eventually

ROOT = paths.REPOSITORY
START, FROM_A_CONTAINER, COMPOSE = (block.text for block in pages.blocks("containers", "bash"))
QUORATE = Path(sys.executable).with_name("quorate")
CURL = "curl --fail-with-body --silent --noproxy '*'"


@pytest.fixture(scope="module")
def engine():
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        podman = Podman(Path(folder))
        podman.load_broker()
        yield podman


@pytest.fixture
def shell(engine):
    with engine.serving():
        yield engine.shell


def test_the_image_of_the_test_bed_starts_like_the_released_one():
    released, tested = (
        (ROOT / folder / "Dockerfile").read_text().partition("\nENV PATH=")[2]
        for folder in ("broker", "testbed/broker")
    )
    assert released == tested
    assert 'CMD ["dev", "--container"]' in released


@pytest.mark.full
def test_one_container_serves_the_host_and_other_containers(shell):
    shell(START)
    health = "docker inspect --format '{{.State.Health.Status}}' quorate"
    eventually(lambda: shell(health) == "healthy\n", "a healthy container", 180)
    shell(FROM_A_CONTAINER)
    assert '{"id": 1}' in shell(f"{QUORATE} consume orders --until-end")
    assert json.loads(shell(f"{CURL} localhost:8082/topics/orders/records"))["records"]
    assert shell(f"{CURL} localhost:8081/subjects") == "[]"
    assert "<title>" in shell(f"{CURL} localhost:9644/ui/")
    client = "docker run --rm --network shop --entrypoint quorate quorate-broker"
    shell(f"{client} schemas list --brokers quorate:19092; {client} status -b quorate:19092")
    stop = "docker stop --time 60 quorate; docker inspect --format '{{.State.ExitCode}}' quorate"
    assert shell(stop).split()[-1] == "0"


@pytest.mark.full
def test_compose_keeps_the_records_when_the_container_is_replaced(shell):
    shell(f"exec < /dev/null\n{COMPOSE}")
    shell(f"echo kept | {QUORATE} produce orders")
    compose = "docker compose --file examples/compose/compose.yaml"
    shell(f"{compose} down; {compose} up --wait")
    assert "kept" in shell(f"{compose} run --rm client consume orders --until-end < /dev/null")


@pytest.mark.full
def test_the_testcontainers_example_for_python_passes(shell, tmp_path):
    folder = shutil.copytree(ROOT / "examples/testcontainers/python", tmp_path / "example")
    packages = "--with 'testcontainers==4.*' --with confluent-kafka --python " + sys.executable
    assert "2 passed" in shell(f"{binaries.uv()} tool run {packages} pytest", folder)


@pytest.mark.full
def test_the_testcontainers_example_for_java_passes(shell, tmp_path):
    debian.install(debian.JAVA)
    folder = shutil.copytree(ROOT / "examples/testcontainers/java", tmp_path / "example")
    printed = shell("mvn --batch-mode --no-transfer-progress test", folder)
    assert "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0" in printed
