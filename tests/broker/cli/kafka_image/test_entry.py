"""What a container runs, and the scripts that Kafka's images have."""

import contextlib
import json
import os
import subprocess
import sys

import pytest

from quorate_broker.cli.kafka_image import entry, files, handover, startup, stray_data, volumes
from quorate_broker.cli.kafka_image.tools import __main__ as tools
from quorate_broker.shared import config

DEV, AS_KAFKA = entry.DEFAULT_COMMAND, ["run-as-kafka"]


@pytest.fixture
def choose(monkeypatch, tmp_path):
    monkeypatch.setattr(entry, "DEV_DATA", str(tmp_path / "node-1"))
    monkeypatch.setattr(entry, "PROPERTY_FILES", [str(tmp_path / "server.properties")])

    def choose(words, **variables):
        with monkeypatch.context() as patch:
            patch.setattr(os, "environ", variables | {"PATH": str(tmp_path)})
            return entry.choose_command(words)

    return choose


def test_only_the_settings_of_a_broker_replace_the_default_command(choose, tmp_path, capsys):
    assert choose(DEV) == choose(DEV, KAFKA_BOOTSTRAP_SERVERS="kafka:9092") == DEV
    assert capsys.readouterr().err.count("KAFKA_BOOTSTRAP_SERVERS") == 1
    for name in ("ADVERTISED_LISTENERS", "NUM_PARTITIONS", "ZOOKEEPER_CONNECT", "SUPER_USERS"):
        assert choose(DEV, **{f"KAFKA_{name}": "1"}) == AS_KAFKA
    assert choose(["config"], KAFKA_NODE_ID="1") == ["config"]
    assert choose(DEV, KAFKA_SASL_USERNAME="ann", KAFKA_AUTH_PORT="tcp://10.0.0.7:1") == DEV
    assert (
        choose(DEV, KAFKA_CFG_NODE_ID="0") == choose(DEV, ALLOW_PLAINTEXT_LISTENER="") == AS_KAFKA
    )
    (tmp_path / "server.properties").write_text(files.SAMPLE)
    assert choose(DEV) == DEV
    (tmp_path / "server.properties").write_text(f"{files.SAMPLE}num.partitions=2")
    assert choose(DEV) == AS_KAFKA


def test_a_volume_at_the_place_of_kafka_gets_the_data(choose, monkeypatch):
    monkeypatch.setattr(volumes, "list_mounts", lambda: {files.VOLUME})
    assert choose(DEV) == DEV
    monkeypatch.setattr(volumes, "list_mounts", lambda: {files.VOLUME, "/tmp/kafka-logs"})
    assert choose(DEV) == AS_KAFKA


@pytest.mark.parametrize(
    ("mounted", "named", "chosen"),
    [
        ("/etc/hosts", "", files.VOLUME),
        ("/tmp", "", files.VOLUME),
        ("/var/lib/kafka", "", files.DATA),
        (files.DATA, "", files.DATA),
        ("/bitnami", "", files.BITNAMI_DATA),
        ("/etc/hosts", files.DATA, files.VOLUME),
        (files.DATA, "/tmp/logs", files.VOLUME),
        ("/data", "/data/kafka", "/data/kafka"),
        ("/data", "/data2", files.VOLUME),
    ],
)
def test_the_data_is_always_on_a_volume(mounted, named, chosen):
    assert volumes.choose({files.VOLUME, mounted}, named) == chosen


def test_data_stays_where_it_is(tmp_path, choose, monkeypatch):
    assert volumes.choose(set(), str(tmp_path)) == str(tmp_path), "outside of a container"
    (tmp_path / volumes.SUBFOLDER).mkdir()
    assert volumes.choose({files.VOLUME}, str(tmp_path)) == str(tmp_path)
    monkeypatch.setattr(files, "VOLUME", str(tmp_path))
    assert choose(DEV) == AS_KAFKA, "although the last variable is gone"


def test_neither_security_nor_the_data_of_dev_is_ignored(choose, tmp_path):
    with pytest.raises(config.ConfigError, match="KAFKA_LISTENERS: `dev` cannot apply"):
        choose([*DEV, "--nodes=3"], KAFKA_LISTENERS="SSL://:9092")
    (tmp_path / "node-1").mkdir()
    with pytest.raises(config.ConfigError, match="has the data of `dev`"):
        choose(DEV, KAFKA_NODE_ID="1")


def test_another_program_replaces_the_process():
    code = f"import {entry.__name__} as entry; entry.choose_command(['sh', '-c', 'exit 7'])"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 7


def test_every_tool_has_a_script_and_a_missing_one_names_its_substitute(tmp_path):
    files.write(tmp_path)
    for name in tools.FUNCTIONS:
        assert f".tools {name} " in (tmp_path / "usr/bin" / name).read_text()
    done = subprocess.run(
        tmp_path / "opt/kafka/bin/kafka-transactions.sh", capture_output=True, check=False
    )
    assert (done.returncode, b"quorate transactions" in done.stderr) == (127, True)


def test_kafka_storage_formats_nothing_and_drops_no_user_silently(capsys, monkeypatch, tmp_path):
    monkeypatch.setattr(handover, "FOLDER", tmp_path)
    assert tools.run("kafka-storage", ["random-uuid"]) == 0
    assert len(capsys.readouterr().out.strip()) == 22
    assert tools.run("kafka-storage", ["format", "--ignore-formatted", "-t", "x", "-c", "f"]) == 0
    assert tools.run("kafka-storage", ["format", "--add-scram", "SCRAM-SHA-256=[name=a]"]) == 1
    assert tools.run("kafka-storage", ["format", "-S", 'SCRAM-SHA-256=[name="a",password=b]']) == 0
    monkeypatch.setenv("KAFKA_BROKER_ID", "1")
    line = "--zookeeper zk --alter --user a --add-config SCRAM-SHA-512=[password=c]"
    assert tools.run("kafka-configs", line.split()) == 0
    assert handover.get_users() == {"a": {"SCRAM-SHA-256": "b", "SCRAM-SHA-512": "c"}}


def test_a_new_log_dir_without_a_volume_does_not_hide_the_data(tmp_path, monkeypatch):
    mounted, own = str(tmp_path / "mounted"), str(tmp_path / "own")
    monkeypatch.setattr(files, "DATA_BY_MOUNT", {mounted: mounted})
    monkeypatch.setattr(files, "VOLUME", own)
    (tmp_path / "mounted" / volumes.SUBFOLDER).mkdir(parents=True)
    assert volumes.choose({own, mounted}, "/logs") == mounted
    (tmp_path / "own" / volumes.SUBFOLDER).mkdir(parents=True)
    assert volumes.choose({own, mounted}, "/logs") == own, "an earlier start has used it"


def put_data(folder, node_id=1):
    folder.mkdir(parents=True)
    (folder / "node.json").write_text(json.dumps({"node_id": node_id, "incarnation": "a"}))


@pytest.mark.parametrize("place", ["", "quorate", "kafka/data/quorate", "node-1/data"])
def test_a_broker_does_not_start_empty_beside_its_data(tmp_path, place):
    def start(node_id=1):
        stray_data.refuse({"/etc/hosts", str(tmp_path / "old")}, str(tmp_path / "new"), node_id, "")

    put_data(tmp_path / "old" / place)
    (tmp_path / "new").mkdir()
    with pytest.raises(config.ConfigError, match=f"old/?{place} has the data of an earlier"):
        start()
    start(2)  # brokers may share a volume
    (tmp_path / "new/node.json").touch()
    start()


def test_a_search_that_reaches_its_limit_says_so(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(stray_data, "MAX_FOLDERS", 3)
    for name, is_complete in (("a", True), ("b", True), ("c", False)):
        (tmp_path / name).mkdir()
        stray_data.refuse({str(tmp_path)}, str(tmp_path / "new"), 1, "")
        assert ("more than 3 folders" not in capsys.readouterr().err) == is_complete


def test_the_own_volume_has_the_data_of_this_broker_whatever_its_id_was(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "VOLUME", str(tmp_path))
    put_data(tmp_path / volumes.SUBFOLDER, 2)
    with pytest.raises(config.ConfigError, match="would start empty"):
        stray_data.refuse({files.VOLUME}, str(tmp_path / "new"), 1, "")


def test_dev_does_not_start_beside_the_data_of_kafka_unless_asked(choose, tmp_path, monkeypatch):
    monkeypatch.setattr(volumes, "list_mounts", lambda: {str(tmp_path)})
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/node.json").write_text('{"of": "an application"}')
    assert choose(DEV) == DEV
    (tmp_path / "logs/meta.properties").touch()
    with pytest.raises(config.ConfigError, match="logs has Kafka's data"):
        choose(DEV)
    assert choose([*DEV, "--nodes", "1"])[:2] == DEV


def test_a_file_in_a_closed_folder_is_not_taken_for_missing(choose, monkeypatch):
    def deny(path):
        raise PermissionError(path)

    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", lambda path, **_: deny(path))
        found = entry.find_property_files()
    assert found == entry.PROPERTY_FILES


def test_a_property_that_is_not_utf_8_is_named_with_its_file(tmp_path):
    path = tmp_path / "server.properties"
    path.write_bytes("broker.rack=Köln\n".encode("latin-1"))
    message = r"server\.properties: 'broker\.rack' .* save the file as UTF-8"
    with contextlib.ExitStack() as kept, pytest.raises(config.ConfigError, match=message):
        startup.translate(str(path), (), kept)


def test_a_password_on_a_line_of_its_own_is_not_shown_as_a_name(tmp_path):
    path = tmp_path / "server.properties"
    path.write_bytes("ssl.key.password=\ngeheimä\n".encode("latin-1"))
    with contextlib.ExitStack() as kept, pytest.raises(config.ConfigError) as refused:
        startup.translate(str(path), (), kept)
    assert "save the file as UTF-8" in str(refused.value)
    assert "geheim" not in str(refused.value)


def test_a_usage_error_of_a_tool_does_not_repeat_a_password(capsys):
    with pytest.raises(SystemExit):
        tools.run("kafka-topics", ["--bootstrap-server", "a:1", "--list", "--password", "s3cret"])
    assert capsys.readouterr().err.endswith("unrecognized arguments: --password\n")
