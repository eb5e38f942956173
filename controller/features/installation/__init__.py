"""Create the cluster identity ConfigMap, and delete the APIService of a removed flow aggregator."""
