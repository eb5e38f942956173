"""The UI for the connections that the flow aggregator has recorded."""
