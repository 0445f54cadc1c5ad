"""The layer `backups`: whole brokers take backups under faults. Read first: `run`."""
