"""The broker's disk threads, its memory budget, and its reports about the disk.

Read `disks` first.
"""
