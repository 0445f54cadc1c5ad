"""Owns the open replicas of this broker, and tracks and transfers their leadership.

Read `replica_manager` first. `maintenance.replica_reconciler` decides which replicas it opens, and
`fitness` ranks the brokers that a leadership may be transferred to.
"""
