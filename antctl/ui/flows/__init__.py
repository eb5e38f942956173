"""Who talked to whom, from the flow aggregator's store."""
