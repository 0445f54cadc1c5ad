"""Detects changes to Kubernetes objects, with watches and with periodic list requests.

Read next: `handlers.py` (the watches), `resync.py` (the list requests).
"""
