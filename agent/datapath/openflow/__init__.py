"""The agent's OpenFlow 1.5 client: ``codec`` (no I/O), ``connection`` (the socket) and ``bundle``."""
