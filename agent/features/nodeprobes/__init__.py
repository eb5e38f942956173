"""Probes that find lost Pod traffic between Nodes."""
