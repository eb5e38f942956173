"""An agent's report of its held Pods, published as an annotation of AntreaAgentInfo.

It is not a condition, because the reporting agent is healthy: another Node causes the hold.
"""

from __future__ import annotations

from typing import Final

import msgspec

ANNOTATION: Final = "node.antrea.io/held-pods"
MAX_NODES: Final = 10
MAX_PODS: Final = 5  # for each cause


class Cause(msgspec.Struct, frozen=True):
    """``count`` Pods are held because of ``node``. ``pods`` has the first of them, as NAMESPACE/NAME."""

    node: str  # the late Node; empty if the agent could not announce the Pods' addresses
    count: int
    pods: tuple[str, ...]


class Report(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    agent_version: str  # a report of another version is outdated, as after a rollback
    count: int = 0  # of held Pods
    causes: tuple[Cause, ...] = ()
    omitted_nodes: int = 0  # late Nodes beyond MAX_NODES
