"""Lists the cases of `--kind mirroring`. `costs.series` runs them, and stores their results."""

from comparison.costs.case import Section
from comparison.mirroring import first_copy, lag

FILE = "mirroring.json"
SECTION = Section(
    "Mirroring",
    """`make bench ARGUMENTS="--kind mirroring"` copies from one broker of Apache Kafka to three
    brokers of Quorate, with three replicas of each partition. Both clusters and all clients share
    one machine ({machine}). The [results file]({folder}/mirroring.json) contains every
    measurement.""",
    {"lag": lag.CASE, "first-copy": first_copy.CASE},
)
