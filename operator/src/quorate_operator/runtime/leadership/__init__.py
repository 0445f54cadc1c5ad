"""Decides which operator process is active, and which operator manages each cluster.

Read next: `lease.py` (leader election), `claims.py` (several operators that watch one cluster).
"""
