"""Plans and reports processors, the Python functions that run in the flanking nodes' pods.

Read next: `prerequisites.py`, `suspension.py` and `status.py`.
"""
