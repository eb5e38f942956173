"""Compute the status of tiered policies and groups."""
