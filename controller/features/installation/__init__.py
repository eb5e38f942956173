"""Create the cluster identity ConfigMap, and maintain the flow aggregator's APIService while it is down."""
