"""Kubernetes NetworkPolicies, and the distribution of all computed policies to agents."""
