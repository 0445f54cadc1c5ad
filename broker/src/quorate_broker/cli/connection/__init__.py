"""Finds a cluster and sends requests to it, for the `quorate` command. Read next: `session`."""
