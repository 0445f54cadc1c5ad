"""Converts settings for the parts of a broker, and saves the cluster's settings for the next start.

Read `component_settings` first. `maintenance.config_publisher` applies changes.
"""
