"""antrea-mc-controller: the leader and the members of a ClusterSet. See README.md."""
