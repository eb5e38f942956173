"""Keep conntrack entries in agreement with the cluster. See README.md."""
