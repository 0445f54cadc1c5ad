"""Plans backups and reports restores. Read next: `requests`, `schedule`, `recovery`, `review`."""
