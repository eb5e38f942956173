"""Webhooks for ClusterNetworkPolicy and NetworkPolicy of crd.antrea.io. See also `computation.admission`."""
