"""Handlers of the agent's local API, compatible with upstream's: JSON for antctl, health and metrics.

info        /agentinfo and AntreaAgentInfo
paths       Pods, policies, groups and feature gates
ovsflows    flow dumps
ovstracing  packet traces
bundles     the support bundle
"""
