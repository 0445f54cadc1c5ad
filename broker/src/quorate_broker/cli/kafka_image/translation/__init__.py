"""Translates the configuration of a Kafka container into settings. This package does no I/O.

Each module takes the properties that it understands. If one that concerns security is left at the
end, the start stops. Read next: `plan`.
"""
