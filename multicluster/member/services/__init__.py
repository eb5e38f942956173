"""Export local Services, and import the Services of the ClusterSet."""
