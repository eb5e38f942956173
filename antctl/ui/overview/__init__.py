"""The overview page, which shows the cluster's health."""
