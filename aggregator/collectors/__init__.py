"""Receive the agents' records. Each port has its own collector process.

``process`` runs in the aggregator, and talks to ``relay`` in the collector. The rest runs in the collector.
"""
