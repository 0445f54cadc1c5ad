"""Lists the cases of `--kind links`. `costs.series` runs them, and stores their results."""

from comparison.costs import series as costs
from comparison.costs.case import Section
from comparison.links import commits, wide

FILE = "links.json"
SECTION = Section(
    costs.PAGE,
    """`make bench ARGUMENTS="--kind links"` runs each broker in a network namespace of its own, on
    one machine ({machine}). It needs root. A program forwards the packets between the
    brokers with a delay and a rate, so TCP works as on a real link. The MTU is 9,000 bytes, and a
    link queues 50 ms of packets, or at least 64 KiB. Delays are round-trip times. Clients
    (librdkafka, acks=all) reach the brokers without a limit. The *use of the link* counts only the
    record values that had to cross it. The *bytes carried* include all headers and all
    repetitions. The [results file]({folder}/links.json) contains every measurement.""",
    {
        "delays": commits.DELAYS,
        "full-link": commits.FULL_LINK,
        "wide-clusters": wide.CASE,
    },
)
