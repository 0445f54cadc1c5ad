"""Simulates the schema registry on whole brokers. Read next: `run`."""
