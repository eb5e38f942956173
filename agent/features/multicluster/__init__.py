"""Traffic between the member clusters of a ClusterSet."""
