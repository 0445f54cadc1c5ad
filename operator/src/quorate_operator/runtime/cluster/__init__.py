"""Reconciles one `BrokerCluster`.

`reconcile.py` observes the cluster, calls `plan/` to decide on the actions, and calls `executor.py`
to execute them. The other modules perform individual reads and checks for these two modules.
"""
