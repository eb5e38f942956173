"""Antrea-native policies, Tiers and groups."""
