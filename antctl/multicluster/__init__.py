"""``antctl mc``: install the multi-cluster controller, and create, join and inspect a ClusterSet."""
