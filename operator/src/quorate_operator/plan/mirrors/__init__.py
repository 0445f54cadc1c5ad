"""Decides what a `BrokerMirror` asks of the brokers, and what its status says.

This package does no I/O. Read next: `desired.py`, `requests.py`, `status.py`, and `topic_claims.py`
for topics that also have a `BrokerTopic`.
"""
