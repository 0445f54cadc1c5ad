"""Decides about backups and restores: `requests`, `schedule` and `recovery`."""
