"""IPv4 multicast between Pods, Nodes and outside hosts. README.md describes the design."""
