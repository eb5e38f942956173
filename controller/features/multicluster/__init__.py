"""The inputs of policies that span a ClusterSet."""
