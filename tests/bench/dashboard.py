"""Measures the dashboard: how fast its views load, and what open pages cost a producer.

    python tests/bench/dashboard.py views [--partitions 10000] [--groups 1000]
    python tests/bench/dashboard.py producer [--rounds 7] [--seconds 20]

`views` loads each view in Chromium with an empty cache, after the broker's figures have expired.
It then kills the cluster leader, and measures how long the page takes to show the new one.

`producer` alternates between no open page and ten open pages, and compares the p99 of a producer
with acks=all. These pages are event streams without a browser, which would take the brokers' CPU.

The exit code is 1 if a view needs more than a second, the new leader needs more than 3 s, or the
p99 rises by more than a tenth.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import pathlib
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator

import confluent_kafka

from quorate_testbed import browser
from quorate_testkit.broker import processes, sample_shop
from quorate_testkit.broker.sample_shop import Shop, admin

PER_TOPIC = 20
"""The number of partitions of each topic. Each group has offsets in half of a topic."""
RECORDS_PER_S = 200
VIEWS = (
    *("cluster", "topics", "groups", "topic?name=load", "records?name=load&start=live"),
    *(
        "group?name=group-0",
        "settings?name=load",
        "topics?sort=-size",
        "groups?sort=-lag",
        "transactions",
    ),
)
SHOWN_AT = """new MutationObserver(() => {
  if (document.querySelector('#header .badge')?.textContent === 'Live')
    requestAnimationFrame(() => (window.shownAt ??= performance.now()));
}).observe(document, {subtree: true, childList: true, characterData: true})"""


def fill(cluster: processes.Cluster, options: argparse.Namespace) -> None:
    shop = Shop(cluster.bootstrap, 0)
    names = [f"topic-{number}" for number in range(options.partitions // PER_TOPIC)]
    shop.create({"load": 3})
    shop.write("load", b"first")
    shop.commit("group-0", {("load", 0): 0})
    for at in range(0, len(names), 50):
        topics = [admin.NewTopic(name, PER_TOPIC, options.replicas) for name in names[at : at + 50]]
        sample_shop.wait(shop.admin.create_topics(topics))
    processes.eventually(
        lambda: (cluster.get(1, "/v1/cluster/health_overview") or {}).get("is_healthy"),
        "leaders",
        600,
    )
    for name in names:
        shop.producer.produce(name, b"unread", partition=0)
    shop.write("load", b"last")
    commits = {}
    for number in range(options.groups):
        name = names[number % len(names)]
        offsets = [confluent_kafka.TopicPartition(name, i, 0) for i in range(PER_TOPIC // 2)]
        group = confluent_kafka.ConsumerGroupTopicPartitions(f"group-{number}", offsets)
        commits |= shop.admin.alter_consumer_group_offsets([group])
    sample_shop.wait(commits)
    assert cluster.get(1, "/ui/api/views/groups")["total"] == options.groups


def expire_figures(cluster: processes.Cluster, node_id: int) -> None:
    """Runs a dashboard action, because any action makes the broker collect its figures again."""
    assert cluster.change(node_id, "/ui/api/actions/write-record", {"name": "load"})[0] == 200


def measure_views(cluster: processes.Cluster, options: argparse.Namespace) -> bool:
    leader = cluster.wait_leader()
    server, times_ms = leader % 3 + 1, []
    with browser.chromium() as chromium:
        for view in VIEWS:
            with chromium.new_page() as page:
                page.add_init_script(SHOWN_AT)
                time.sleep(1)  # lets the browser finish starting its processes
                expire_figures(cluster, server)
                page.goto(f"{cluster.url(server)}/ui/#/{view}")
                times_ms.append(page.wait_for_function("() => window.shownAt").json_value())
                print(f"{view:32} {times_ms[-1]:5.0f} ms", flush=True)
        page = chromium.new_page()
        page.goto(f"{cluster.url(server)}/ui/")
        shown = page.get_by_role("article").filter(has_text="Cluster leader")
        shown.wait_for()
        began_s = time.monotonic()
        cluster.kill(leader)
        shown.filter(has_not_text=f"Broker {leader}").wait_for()
        failover_s = time.monotonic() - began_s
    print(f"the new leader is shown after {failover_s:.2f} s")
    return max(times_ms) <= 1000 and failover_s <= 3


@contextlib.contextmanager
def open_pages(cluster: processes.Cluster) -> Iterator[None]:
    """Keeps ten streams open. Their events fit into the sockets' buffers."""
    with contextlib.ExitStack() as stack:
        for view in VIEWS:
            connection = http.client.HTTPConnection("127.0.0.1", cluster.nodes[1].admin_port)
            stack.callback(connection.close)
            connection.request(
                "GET", f"/ui/api/views/{view}", headers={"accept": "text/event-stream"}
            )
            assert stack.enter_context(connection.getresponse()).readline() == b"event: view\n"
        yield


def produce(producer: confluent_kafka.Producer, seconds: float) -> list[float]:
    """Sends at a fixed rate, and returns each record's latency in milliseconds."""
    latencies: list[float] = []

    def delivered(error: object, message: confluent_kafka.Message) -> None:
        assert error is None, error
        latencies.append(message.latency() * 1000)

    began_s = time.monotonic()
    for number in range(int(seconds * RECORDS_PER_S)):
        producer.produce("load", bytes(100), partition=number % 3, on_delivery=delivered)
        while (left_s := began_s + (number + 1) / RECORDS_PER_S - time.monotonic()) > 0:
            producer.poll(max(left_s, 0.001))
    producer.flush()
    return latencies


def p99(latencies: list[float]) -> float:
    return statistics.quantiles(latencies, n=100)[-1]


def measure_producer(cluster: processes.Cluster, options: argparse.Namespace) -> bool:
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 0})
    produce(producer, 5)
    closed, opened = [], []
    for _ in range(options.rounds):
        closed.append(p99(produce(producer, options.seconds)))
        with open_pages(cluster):
            # Even a short round must include one collection of the figures.
            expire_figures(cluster, 1)
            opened.append(p99(produce(producer, options.seconds)))
        print(f"p99 without pages {closed[-1]:.2f} ms, with ten {opened[-1]:.2f} ms", flush=True)
    ratio = statistics.median(opened) / statistics.median(closed)
    print(f"ten open pages change the median p99 by {ratio - 1:+.0%}")
    return ratio <= 1.1


def main() -> int:
    measures = {"producer": measure_producer, "views": measure_views}  # the last kills a broker
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("measure", choices=measures, nargs="+")
    parser.add_argument("--partitions", type=int, default=10_000)
    parser.add_argument("--replicas", type=int, default=1, help="of the idle partitions")
    parser.add_argument("--groups", type=int, default=1_000)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=20, choices=range(1, 31), metavar="1..30")
    options = parser.parse_args()
    settings = (*sample_shop.UNLOCKED, "log.preallocate.bytes=65536")
    with (
        tempfile.TemporaryDirectory() as folder,
        processes.cluster(pathlib.Path(folder), settings=settings) as cluster,
    ):
        fill(cluster, options)
        met = [run(cluster, options) for name, run in measures.items() if name in options.measure]
        for node_id in cluster.running:  # closing thousands of logs would take long
            cluster.kill(node_id)
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())
