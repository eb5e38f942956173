"""Probes of the paths to other Nodes and clusters."""
