"""The page that shows the latency between Nodes."""
