"""Two clusters that mirror each other and swap roles under faults. Start with `run`."""
