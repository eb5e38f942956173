"""Build Pod and Namespace manifests for the demo, tests and benchmarks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

Document = dict[str, Any]
IMAGE = "antrea-lab/responder"  # nothing is pulled: every pod of the lab runs the responder
COMMAND = "antrea-lab/command"  # this image instead runs a host command, unprivileged


def namespace(name: str, labels: Mapping[str, str] | None = None) -> Document:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": dict(labels or {})}}


def pod(
    key: str,
    labels: Mapping[str, str] | None = None,
    ports: Sequence[tuple[str, int] | tuple[str, int, str]] = (("TCP", 80),),
    node: str | None = None,
    grace: int = 0,
    **spec: Any,
) -> Document:
    """Build the manifest of a Pod "namespace/name" that listens on ``ports``: (protocol, number[, name]).

    ``node`` binds it to that Node. ``spec`` adds fields such as hostNetwork=True.
    """
    space, _, name = key.rpartition("/")
    declared = [
        {"protocol": port[0], "containerPort": port[1], **({"name": port[2]} if len(port) > 2 else {})}
        for port in ports
    ]
    container: Document = {"name": "responder", "image": IMAGE, "ports": declared}
    body: Document = {"containers": [container], "terminationGracePeriodSeconds": grace, **spec}
    if node:
        body["nodeName"] = node
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": space or "default", "labels": dict(labels or {})},
        "spec": body,
    }
