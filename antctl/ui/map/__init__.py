"""The map of observed traffic between workloads."""
