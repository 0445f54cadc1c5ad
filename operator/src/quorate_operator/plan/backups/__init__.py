"""Schedules backups, chooses the old backups to delete, and reports restores.

Read next: `requests`, `schedule`, `recovery`, `review`.
"""
