"""Names and formats that the clusters of a ClusterSet share."""
