"""Continues partitions and the metadata after damage, or after the loss of a majority."""
