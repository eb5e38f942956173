"""The admission rules for policies, groups and Tiers that need no cluster, user or feature gate.

The controller's webhooks run them on requests, and ``manifests`` runs them on objects from files.
"""
