"""Admission checks for Antrea-native policies, Tiers and groups."""
