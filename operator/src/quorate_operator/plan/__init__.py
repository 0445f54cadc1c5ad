"""Decides what to do and what to report, from the spec and the observed state.

    planner.plan(context, desired) -> actions
    status.status.build_status(context, passed, image) -> the status of the cluster

This package does no I/O. Read `planner` first; it calls the subpackages.
`runtime/cluster/reconcile.py` executes the actions.
"""
