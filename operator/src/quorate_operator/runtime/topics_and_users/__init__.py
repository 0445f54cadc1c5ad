"""Reconciles `BrokerTopic`s and `BrokerUser`s through the brokers' Admin API.

Read next: `declared.py`, which schedules the passes; `declared_pass.py`, which runs one pass.
"""
