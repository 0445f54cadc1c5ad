"""What the dashboard and the metrics show about a mirror between two real brokers."""

import pathlib
import re

import httpx
import pytest
from playwright.sync_api import expect

from quorate_testbed import browser as browsers
from quorate_testbed.dashboard_page import check_accessibility, visit
from quorate_testkit.broker import processes
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = pytest.mark.process
expect.set_options(timeout=30_000)
WITH_CHANGES = ["dashboard.changes.enable=true"]


def send(cluster: Cluster, method: str, path: str, **body: object) -> str:
    url = f"{cluster.url(1)}{path}"
    return httpx.request(method, url, json=body or None, timeout=60).raise_for_status().text


def expect_metric(cluster: Cluster, line: str) -> None:
    eventually(lambda: f"quorate_mirror_{line}" in send(cluster, "GET", "/public_metrics"), line)


def test_the_lag_and_the_reason_for_a_stop_are_shown_and_exported(tmp_path: pathlib.Path) -> None:
    with (
        processes.cluster(tmp_path / "source", nodes=1) as source,
        processes.cluster(tmp_path / "target", nodes=1, settings=WITH_CHANGES) as target,
        browsers.chromium() as browser,
        browser.new_page(base_url=target.url(1)) as page,
    ):
        visit(page, "mirrors")
        expect(page.locator("main")).to_contain_text("There are no mirrors.")
        send(source, "POST", "/v1/topics", create=[{"name": "copied"}, {"name": "taken"}])
        send(target, "POST", "/v1/topics", create=[{"name": "taken"}])
        send(target, "PUT", "/v1/mirrors/old", source={"bootstrap_servers": source.bootstrap})
        row = page.locator("[data-key='old/copied'] td")
        expect(row).to_have_text(["copied", "old", "Mirroring", "0", re.compile(r"\d m?s"), ""])
        expect(page.locator("[data-key='old/taken'] .bad")).to_have_text("Skipped")
        expect_metric(target, 'lag_records{mirror="old",partition="0",topic="copied"} 0')
        expect_metric(target, 'topic_problem{mirror="old",reason="topic-exists",topic="taken"} 1')

        visit(page, "topics")
        expect(page.locator("[data-key='copied']")).to_contain_text("Read-only: mirroring")
        expect(page.locator("[data-key='taken']")).not_to_contain_text("Read-only")
        page.get_by_role("link", name="copied").click()
        expect(page.locator("main")).to_contain_text("The topic belongs to the mirror old.")
        expect(page.get_by_role("button", name="Write record")).to_have_count(0)
        check_accessibility(page)
        refused = httpx.post(
            f"{target.url(1)}/ui/api/actions/write-record", json={"name": "copied"}, timeout=60
        )
        assert refused.is_client_error
        assert "read-only while it belongs to the mirror old" in refused.text
        visit(page, "mirrors")

        source.kill(1)
        expect(page.locator("main")).to_contain_text("The mirror old cannot read its source.")
        behind = re.compile(r"quorate_mirror_lag_seconds\S+ [1-9]")
        eventually(lambda: behind.search(send(target, "GET", "/public_metrics")), "a growing lag")

        send(target, "DELETE", "/v1/mirrors/old")
        expect(row).to_contain_text(["Paused", "deleted"])
        expect_metric(target, 'topic_problem{mirror="old",reason="mirror-deleted",topic="copied"}')
        expect_metric(target, 'topics{mirror="old",state="paused"} 1')
        check_accessibility(page)
