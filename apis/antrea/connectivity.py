"""The results of an agent's probes of other Nodes, published as an annotation of AntreaAgentInfo."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

ANNOTATION: Final = "node.antrea.io/connectivity"


class State(enum.StrEnum):
    """From best to worst."""

    REACHABLE = "reachable"
    UNKNOWN = "unknown"  # not probed, or the loss has not lasted long enough to be reported
    LOSSY = "lossy"
    UNREACHABLE = "unreachable"

    @property
    def is_failure(self) -> bool:
        return self in (State.LOSSY, State.UNREACHABLE)


class NodePath(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    node: str
    ip_version: int
    state: State
    egress_ip: str = msgspec.field(default="", name="egressIP")  # if the path is the tunnel to it


class Report(msgspec.Struct, frozen=True, rename="camel"):
    agent_version: str  # after a rollback, the annotation stays but is no longer updated
    ip_versions: tuple[int, ...] = ()  # in which the Node answers probes; none in networkPolicyOnly mode
    paths: tuple[NodePath, ...] = ()
    modes: dict[str, str] = {}  # the settings in which Nodes must agree, by key


def differing_keys(modes: Iterable[Mapping[str, str]]) -> list[str]:
    """Return the keys that have more than one value. A key that a Node does not use has none there."""
    values: dict[str, set[str]] = {}
    for each in modes:
        for key, value in each.items():
            values.setdefault(key, set()).add(value)
    keys = [key for key, found in values.items() if len(found) > 1]
    return [key for key in keys if key != "tunnelPort" or "tunnelType" not in keys]  # each type has its port


def current_report(info: Mapping[str, Any]) -> Report | None:
    """Return the report in an AntreaAgentInfo, unless it is missing, invalid or from another version."""
    text = (info.get("metadata", {}).get("annotations") or {}).get(ANNOTATION, "")
    try:
        report = msgspec.json.decode(text, type=Report)
    except (msgspec.DecodeError, RecursionError):
        return None
    return report if report.agent_version == info.get("version") else None
