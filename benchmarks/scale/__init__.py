"""Benchmarks of the controller and of one agent in a cluster of 5,000 Nodes; see docs/operations/scale.md."""
