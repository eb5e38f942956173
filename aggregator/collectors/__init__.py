"""Where agents' records arrive. Each port is read by a process of its own, beside the one that joins flows.

``process`` is the aggregator's end, and ``relay`` the collector's. All else runs in the collector.
"""
