"""Whole brokers between which links fail for a long time. Read `run` first."""
