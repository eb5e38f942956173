"""What needs attention, and why."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from antctl.checks import encryption
from antctl.checks.results import Unclear
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.egress.holders import holders
from antctl.ui.widgets.parts import address, seconds_since

Document = dict[str, Any]

ENCRYPTED = "TrafficEncrypted"
_DOWN = {
    "ControllerConnectionUp": "It has no connection to the controller, so changes of policies wait.",
    "OVSDBConnectionUp": "It has no connection to ovsdb-server.",
    "OpenflowConnectionUp": "It has no connection to ovs-vswitchd.",
}


class Finding(NamedTuple):
    tone: str
    what: str
    who: str
    why: str
    href: str = ""


def heartbeat(conditions: list[Document]) -> str:
    return max((each.get("lastHeartbeatTime") or "" for each in conditions), default="")


def ailment(conditions: list[Document]) -> str:
    """Of a controller or an agent; empty where it is healthy."""
    if not (heard := heartbeat(conditions)):
        return "It has never reported: see whether its Pod runs."
    if (silence := seconds_since(heard)) > encryption.SILENT.total_seconds():
        return f"It has not reported for {silence // 60:.0f} minutes: it does not run, or a clock is off."
    return " ".join(
        each.get("message") or _DOWN.get(each["type"], f"{each['type']} is {each['status']}.")
        for each in conditions
        if each["status"] != "True" and each["type"] != ENCRYPTED
    )


def agents(cluster: Cluster) -> dict[str, Document]:
    """What each node's agent reports; nothing, of a Node without one."""
    if cluster.agents.forbidden:
        return {}
    keys = cluster.nodes.objects.keys() | cluster.agents.objects.keys()
    return {key[1]: cluster.agents.objects.get(key, {}) for key in sorted(keys)}


def replicas(cluster: Cluster) -> list[Document]:
    """The endpoints of the controller's Service."""
    return [each for part in cluster.replicas.values() for each in part.get("endpoints") or ()]


def replica_name(endpoint: Document) -> str:
    return endpoint.get("targetRef", {}).get("name") or endpoint["addresses"][0]


def is_ready(endpoint: Document) -> bool:
    return endpoint.get("conditions", {}).get("ready") is not False


def findings(cluster: Cluster) -> Iterator[Finding]:
    yield from _of_controllers(cluster)
    for name, info in agents(cluster).items():
        if why := ailment(info.get("agentConditions") or []):
            yield Finding("bad", "Unhealthy", f"Agent of {name}", why)
    infos = [
        each for each in cluster.agents.values() if each.get("nodeRef", {}).get("kind") != "ExternalNode"
    ]
    for mode in ("IPsec", "WireGuard"):
        with suppress(Unclear):
            for sentence in encryption.problems(infos, mode):
                name, _, why = sentence.partition(": ")
                yield Finding("bad", "Not encrypted", f"Node {name}", f"{mode}: {why}")
    for holder in holders(cluster):
        if holder.problem:
            yield Finding(
                "warn",
                "Not assigned",
                f"{holder.kind} {holder.name}",
                holder.problem,
                address("/egress", q=holder.name),
            )
    for policy in cluster.policies.search():
        standing = cluster.realization.of(policy)
        if standing.tone in ("warn", "bad"):
            yield Finding(
                standing.tone,
                "Not realized",
                f"{policy.noun} {policy.name}",
                standing.why,
                address("/policies", policy=policy.reference),
            )


def _of_controllers(cluster: Cluster) -> Iterator[Finding]:
    if cluster.controller_outage:
        yield Finding("bad", "Unreachable", "Controller", "The Kubernetes API gets no answer from it.")
    if not cluster.controllers.objects and not cluster.controllers.forbidden:
        yield Finding("bad", "Missing", "Controller", "None has ever reported. Is Antrea installed here?")
    for info in cluster.controllers.values():
        if why := ailment(info.get("controllerConditions") or []):
            yield Finding("bad", "Unhealthy", "Controller", why)
    for each in replicas(cluster):
        if not is_ready(each):
            yield Finding("warn", "Not ready", f"Controller {replica_name(each)}", "Its Pod is not ready.")
