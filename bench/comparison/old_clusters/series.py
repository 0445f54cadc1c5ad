"""Lists the cases of `--kind old-clusters`. `costs.series` runs them, and stores their results."""

from comparison.costs.case import Section
from comparison.old_clusters import (
    backlog,
    compaction,
    jobs,
    large_requests,
    long_run,
    wide_topic,
    writes,
)

FILE = "old-clusters.json"
SECTION = Section(
    "Old clusters",
    """`make bench ARGUMENTS="--kind old-clusters"` measures the work on data that has accumulated.
    Brokers and clients share one machine ({machine}). The *old topic* has 2 GB in 40 partitions,
    and each of its batches has one record of 200 bytes. The *longest pass* is the most CPU time
    that Quorate's event loop has spent without looking at its sockets. The
    [results file]({folder}/old-clusters.json) contains every measurement.""",
    {
        "new-replica": backlog.NEW_REPLICA,
        "backlog": backlog.READS,
        "search": backlog.SEARCH,
        "compaction": compaction.CASE,
        "jobs": jobs.CASE,
        "large-requests": large_requests.CASE,
        "wide-topic": wide_topic.CASE,
        "full-writes": writes.CASE,
        "slow-syncs": writes.SLOW_SYNCS,
        "tls-writes": writes.TLS,
        "long-run": long_run.CASE,
    },
)
