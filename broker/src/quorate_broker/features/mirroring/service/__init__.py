"""Runs mirrors: partition leaders copy records, and the cluster leader copies everything else.

Read next: `service`.
"""
