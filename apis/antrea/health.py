"""A daemon's lasting problems, published as an annotation of its Info object or Lease."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, Literal

import msgspec

from apis.antrea.agentinfos import AgentCondition

ANNOTATION: Final = "antrea.io/health"
MAX_FINDINGS: Final = 20
MAX_TEXT: Final = 2000  # characters of a cause or remedy
MAX_NODES: Final = 20  # in one finding

API_SERVICES: Final = "api-services"
ENCRYPTION: Final = "encryption"
# Components whose faults involve other Nodes. They do not fail an installation or a migration.
CONNECTIVITY: Final = "connectivity"
HELD_PODS: Final = "held-pods"
PATH_MTU: Final = "path-mtu"
JOINING: Final = 300.0  # seconds in which a new Node may pull the image and start its agent


class Finding(msgspec.Struct, frozen=True, omit_defaults=True):
    """See ``runtime.health.Finding``."""

    component: str
    severity: Literal["failure", "warning"]
    cause: str
    remedy: str = ""
    nodes: tuple[str, ...] = ()
    replica: str = ""  # the controller replica that has the problem; empty for the one that reports


class Report(msgspec.Struct, frozen=True, omit_defaults=True):
    version: str  # of the daemon; a report of another version is outdated, as after a rollback
    findings: tuple[Finding, ...] = ()
    omitted: int = 0  # findings beyond MAX_FINDINGS
    holder: str = ""  # on a Lease, the writer; the report is outdated if another process holds the Lease


# By condition: the component, and the cause if the condition has no message.
_CONDITIONS: Final[Mapping[str, tuple[str, str]]] = {
    "ControllerHealthy": (API_SERVICES, ""),
    AgentCondition.HEALTHY: ("node", ""),
    AgentCondition.CONTROLLER: (
        "controller",
        "It has no connection to the controller, so changes of policies wait.",
    ),
    AgentCondition.OVSDB: ("ovsdb", "It has no connection to ovsdb-server."),
    AgentCondition.OPENFLOW: ("openflow", "It has no connection to ovs-vswitchd."),
    AgentCondition.CNI_PLUGIN: ("cni-plugin", ""),
    AgentCondition.ENCRYPTED: (ENCRYPTION, ""),
    AgentCondition.SECONDARY_BRIDGE: ("secondary-bridge", ""),
    AgentCondition.HOST_NETWORK: ("host-network", ""),
    AgentCondition.UPSTREAM_REMOVED: ("upstream-leftovers", ""),
    AgentCondition.PODS_PROTECTED: ("unprotected-pods", ""),
}
_OVS_REMEDY: Final = (
    "The daemon has stopped or hangs, and the kubelet should restart the container antrea-ovs. "
    "If this lasts or recurs, read /var/log/antrea/openvswitch/{}.log on the Node."
)
# By condition, if the agent's log is not the place to start.
_REMEDIES: Final[Mapping[str, str]] = {
    AgentCondition.CONTROLLER: (
        "If all agents report this, check the Pods of antrea-controller. "
        "Otherwise check that this Node reaches them on TCP port 10349, and read the agent's log."
    ),
    AgentCondition.OVSDB: _OVS_REMEDY.format("ovsdb-server"),
    AgentCondition.OPENFLOW: _OVS_REMEDY.format("ovs-vswitchd"),
}


def has_condition(finding: Finding) -> bool:
    """Return whether the finding's component is essential, so that it has a condition in an Info object."""
    return any(finding.component == name for name, _ in _CONDITIONS.values())


def precedence(finding: Finding) -> tuple[bool, bool]:
    """Order failures first, and among them the essential ones, which often cause the others."""
    return finding.severity != "failure", not has_condition(finding)


def of_conditions(conditions: Iterable[Mapping[str, str]]) -> Iterator[Finding]:
    """Yield a failure for each condition of an Info object that is not true."""
    for each in conditions:
        if each["status"] != "True":
            component, cause = _CONDITIONS.get(each["type"], (each["type"], ""))
            yield Finding(
                component,
                "failure",
                shortened(each.get("message") or cause or f"{each['type']} is {each['status']}."),
                _REMEDIES.get(each["type"], ""),
            )


def shortened(text: str) -> str:
    """Return the text as a report holds it."""
    text = text.encode(errors="replace").decode()  # a file name in an error may not be valid UTF-8
    return text if len(text) <= MAX_TEXT else text[: MAX_TEXT - 3] + "..."
