"""Runs tiered storage on a broker. Only a broker with an object store imports this package.

Start with `service`.
"""
