"""The consumer instances of the v2 API, as in the proxies of Confluent, Strimzi and Redpanda.

    entry ─▶ service ─▶ forwarding ─▶ (the node that has the instance) registry ─▶ operations
                                                           kafka_consumer ◀─ instance ◀─┘

An instance lives in the memory of the node that created it. It holds positions but no records, and
reads through the package `reading`. A node imports only `entry` until the first request. Read next:
`calls`, then `service`.
"""
