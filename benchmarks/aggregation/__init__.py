"""Benchmark the flow-aggregator process."""
