"""Egresses: which Pods leave the cluster with which address."""
