"""The conditions of an AntreaAgentInfo."""

from __future__ import annotations

import enum


class AgentCondition(enum.StrEnum):
    """The CRD lists these types, and the API server rejects an agent's whole report if it has another."""

    HEALTHY = "AgentHealthy"
    CONTROLLER = "ControllerConnectionUp"
    OVSDB = "OVSDBConnectionUp"
    OPENFLOW = "OpenflowConnectionUp"
    CNI_PLUGIN = "CNIPluginReady"
    ENCRYPTED = "TrafficEncrypted"
    SECONDARY_BRIDGE = "SecondaryBridgeReady"
    HOST_NETWORK = "HostNetworkReady"
    UPSTREAM_REMOVED = "UpstreamStateRemoved"
