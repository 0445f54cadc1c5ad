"""Background tasks that work on the whole broker: retention, compaction, scrubbing, freeing disk
space, and applying changed settings.

Read `log_maintenance` first.
"""
