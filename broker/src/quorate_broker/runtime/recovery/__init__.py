"""Brings back replicas, partitions and metadata that have failed or have lost data.

`replica_recovery` mends a single replica automatically, and `survivors` a partition of two. `spare`
restores the metadata of a single broker. `quorum_recovery` needs the consent of an administrator.
"""
