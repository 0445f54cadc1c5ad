"""Compares a cluster's `BrokerUser`s with the users on its brokers and plans the changes.

    resources, Secrets, users on the brokers -> owners -> assessment of each -> changes, finalizers
                                                                             -> status, events

A user's Secret holds the password, and the brokers store only a salted SCRAM hash. The operator
derives the salt from the password, so it detects a changed password by comparing salts.

This package does no I/O. Read next: `plan/declared/`, which is shared with topics;
`permissions.py`, `identities.py`, `changes.py`, `connections.py`, `user_secret.py`,
`assessment.py`, `revocation.py`, `status.py`; `runtime/topics_and_users/users.py` executes the
changes.
"""
