"""Connects the schema registry to the topic `_schemas`.

Any broker uses `log_client` to reach the `log_leader` on the broker that leads the partition. Both
modules are imported on first use. Read next: `registry.store`.
"""
