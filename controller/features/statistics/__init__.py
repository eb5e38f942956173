"""Statistics that agents report: policy traffic and latency between Nodes."""
