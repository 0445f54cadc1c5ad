"""The guide "Write a processor": `dev` runs processors, reloads them, and contains their errors."""

from __future__ import annotations

import shlex
import signal
import subprocess
import sys

import httpx
import pytest

from quorate_testbed import pages, paths

pytestmark = pytest.mark.process

LOOPING = "--processor looping:run --name loop --input logs --retries 0 --timeout-ms 100"


@pytest.mark.full
def test_the_guide_works_beside_an_endless_loop_and_after_a_broken_edit(
    start, eventually, tmp_path, monkeypatch
) -> None:
    function = pages.blocks("processors", "python")[0].text
    assert function == (paths.REPOSITORY / "examples/processors/rules.py").read_text()
    (tmp_path / "rules.py").write_text(function)
    (tmp_path / ".loop").mkdir()
    (tmp_path / ".loop/looping.py").write_text("def run(record):\n    while True: pass\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    run_dev, send, read, send_broken, read_dead_letter = pages.commands("processors")
    dev = start(*shlex.split(f"{run_dev} {LOOPING} --source .loop")[2:], nodes=1)
    dev.wait_ready()

    def shell(line: str) -> str:
        line = line.replace("quorate ", f"{sys.prefix}/bin/quorate ")
        line += f" --brokers 127.0.0.1:{dev.port}"
        return subprocess.check_output(line, shell=True, text=True, timeout=120)

    def shows(name: str, state: str, reason: str, lag: int) -> bool:
        return any(
            (one["name"], (one["last_error"] or {}).get("reason"), one["lag"])
            == (name, reason, lag)
            and [node["state"] for node in one["nodes"]] == [state, state]
            for one in dev.get(1, "/v1/processors")["processors"]
        )

    shell(send)
    assert '"message":"payment failed"' in shell(read)
    shell(send_broken)
    assert "the value is not JSON" in shell(read_dead_letter)
    eventually(lambda: shows("loop", "running", "FunctionTimedOut", lag=0))
    eventually(lambda: shows("alerts", "running", "FunctionRaised", lag=0))

    (tmp_path / "rules.py").write_text("def alert(")
    eventually(lambda: shows("alerts", "failed", "ImportFailed", lag=0))
    httpx.post(
        f"http://127.0.0.1:{dev.proxy_port + 1}/topics/logs",
        json={"records": [{"value": {"level": "error", "message": "again"}}]},
        headers={"Content-Type": "application/vnd.kafka.json.v2+json"},
        timeout=120,
    ).raise_for_status()
    eventually(lambda: shows("alerts", "failed", "ImportFailed", lag=1))
    metrics = httpx.get(f"http://127.0.0.1:{dev.admin_port + 1}/metrics", timeout=120).text
    assert 'quorate_processor_up{processor="alerts"} 0.0' in metrics

    (tmp_path / "rules.py").write_text(function.replace('"warning"', '"edited"'))
    eventually(lambda: shows("alerts", "running", "ImportFailed", lag=0))
    assert '"severity":"edited"' in shell("quorate consume alerts --until-end")
    code, printed = dev.stop(signal.SIGINT)
    assert code == 0
    assert "cannot import rules:alert: SyntaxError" in printed
