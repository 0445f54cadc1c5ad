"""Opens, recovers and removes the replicas of this broker, and tracks and transfers leadership.

Read `replica_manager` first, then `replica_reconciler`, which compares the open replicas with the
metadata. `fitness` ranks the brokers that a leadership may be transferred to.
"""
