"""Protects the object store. Read next: `location`, `changes` and `ownership`."""
