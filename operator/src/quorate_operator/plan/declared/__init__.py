"""The planning code that `BrokerTopic`s and `BrokerUser`s share. Both are called declared
resources, because each one declares a topic or a user in the cluster that it refers to.

Every topic and every user has at most one owner: the resource that manages it. The operator first
assesses each resource, which means comparing the resource with the brokers' state. The operator
then makes the changes, assesses the resources again, and writes the result to their status. The
status is the only state that is kept between reconcile passes.

This package does no I/O. Read next: `context.py`, `owners.py`, `conditions.py`; then `plan/topics/`
and `plan/access/`.
"""
