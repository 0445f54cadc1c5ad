"""The routes for the data in the object store: backups and tiered storage."""
