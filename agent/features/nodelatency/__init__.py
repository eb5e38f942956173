"""NodeLatencyMonitor: ping the other Nodes, and report latency and loss."""
