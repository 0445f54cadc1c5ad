"""Measures traffic and disks, and carries out the moves that `cluster.balancing` plans."""
