"""The rules of mirrors, which copy topics from another cluster with the same offsets.

`cluster.mirrors` defines what is stored, and `node.mirroring` runs these rules on a broker.
"""
