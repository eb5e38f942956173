"""Tell a Node that is joining the cluster from one whose agent has failed to start."""

from __future__ import annotations

from antctl.api.controller import CONTROLLER_INFO
from antctl.health.conditions import ENCRYPTED, HEARTBEAT, age, conditions_of
from antctl.kube.client import Kube, Object, name_of
from apis.antrea.health import ENCRYPTION, JOINING, Finding


def is_joining(created: str, controller_info: Object) -> bool:
    """Return whether a Node with this creationTimestamp is new, and newer than the installation."""
    installed = controller_info.get("metadata", {}).get("creationTimestamp", "")
    return bool(created and installed) and created > installed and abs(age(created).total_seconds()) < JOINING


def is_of_start(finding: Finding, info: Object) -> bool:
    """Return whether every agent has this finding until it has reported and has keys for the other Nodes."""
    reasons = {each["type"]: each.get("reason") for each in conditions_of(info)}
    if finding.component == ENCRYPTION:
        return reasons.get(ENCRYPTED) in ("Starting", "Negotiating")
    return finding.component == HEARTBEAT and not reasons


def joining_nodes(kube: Kube) -> set[str]:
    """Raises CommandError."""
    info = kube.get(CONTROLLER_INFO)
    return {
        name_of(node)
        for node in kube.linux_nodes()
        if is_joining(node["metadata"].get("creationTimestamp", ""), info)
    }
