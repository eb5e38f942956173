"""Traceflows: what becomes of a packet, node by node."""
