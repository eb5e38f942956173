"""Tell a Node that is joining the cluster from one whose agent has failed to start."""

from __future__ import annotations

from datetime import timedelta

from antctl.api.controller import CONTROLLER_INFO
from antctl.health.conditions import age
from antctl.kube.client import Kube, Object, name_of

GRACE = timedelta(minutes=5)  # for pulling the image and starting the agent


def is_joining(created: str, controller_info: Object) -> bool:
    """Return whether a Node with this creationTimestamp is new, and newer than the installation."""
    installed = controller_info.get("metadata", {}).get("creationTimestamp", "")
    return bool(created and installed) and created > installed and abs(age(created)) < GRACE


def joining_nodes(kube: Kube) -> set[str]:
    """Raises CommandError."""
    info = kube.get(CONTROLLER_INFO)
    return {
        name_of(node)
        for node in kube.linux_nodes()
        if is_joining(node["metadata"].get("creationTimestamp", ""), info)
    }
