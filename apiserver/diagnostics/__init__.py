"""Diagnostics served by both controller and agents: /loglevel, /metrics and support bundles."""
