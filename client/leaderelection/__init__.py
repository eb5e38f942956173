"""Elect one leader among the replicas of a controller, with a Lease. See README.md in this package."""
