"""Turns the bodies of HTTP requests into records, and writes them to a topic.

    routes -> formats (v2_format, cloud_events, otlp) -> delivery -> topic_writer

`flaws` marks odd records, and `refusals` counts them and those that cannot be stored.
`options` parses the query, `budget` limits the memory of requests, and `producers` has the producer
ids that make retries idempotent. Read next: `routes`.
"""
