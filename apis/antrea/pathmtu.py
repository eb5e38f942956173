"""An agent's measurements of the MTU between Nodes, published as an annotation of AntreaAgentInfo."""

from __future__ import annotations

from typing import Final

import msgspec

ANNOTATION: Final = "node.antrea.io/path-mtu"


class NodePath(msgspec.Struct, frozen=True, rename="camel"):
    node: str
    ip_version: int
    mtu: int | None = None  # the largest Pod packet that passes, up to the Pod MTU; None if not measured


class Report(msgspec.Struct, frozen=True, rename="camel"):
    agent_version: str  # after a rollback, the annotation stays but is no longer updated
    pod_mtu: int | None = msgspec.field(name="podMTU", default=None)  # None if another plugin sets it
    paths: tuple[NodePath, ...] = ()
    oversized_pods: tuple[str, ...] = ()  # Pods whose interface has a larger MTU
