"""The conditions of an AntreaAgentInfo."""

from __future__ import annotations

import enum
from collections.abc import Iterable

NOT_ATTACHABLE = "NotAttachable"  # the reason of PodsProtected for Pods that only a restart can protect
# How the message of PodsProtected begins on a Node without CNI chaining. antctl recognizes it by this text.
NOT_CONNECTED = "Running Pods are not connected to Antrea"
_UNPROTECTED = " Pods without network policies: "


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
    PODS_PROTECTED = "PodsProtected"


def unprotected_message(explanation: str, pods: Iterable[str]) -> str:
    """Return the message of a false PodsProtected condition. Each of ``pods`` is NAMESPACE/NAME."""
    return f"{explanation}{_UNPROTECTED}{', '.join(sorted(pods))}."


def unprotected_pods(message: str) -> list[str]:
    """Return the Pods that `unprotected_message` has named."""
    _, found, names = message.rpartition(_UNPROTECTED)
    return names.removesuffix(".").split(", ") if found else []
