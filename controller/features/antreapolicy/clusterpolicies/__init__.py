"""The cluster-scoped policies of policy.networking.k8s.io."""
