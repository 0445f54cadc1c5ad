"""The layer `tiering`: whole brokers with tiered topics. Start with `run`."""
