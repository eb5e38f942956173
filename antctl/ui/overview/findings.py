"""Find the cluster problems to show on the overview page, each with its cause."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from antctl.checks import encryption
from antctl.checks.results import Unclear
from antctl.health import conditions
from antctl.health.conditions import ENCRYPTED as ENCRYPTED
from antctl.health.conditions import ailment as ailment
from antctl.health.conditions import heartbeat as heartbeat
from antctl.health.joining import is_joining
from antctl.status.reporting import Report
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.egress.holders import holders
from antctl.ui.widgets.parts import address
from apis.antrea import health
from apis.kubernetes.services import SliceEndpoint

Document = dict[str, Any]

_FAILURES = {
    health.CONNECTIVITY: "Loses packets",
    health.HELD_PODS: "Holds Pods",
    health.PATH_MTU: "Wrong MTU",
}


class Finding(NamedTuple):
    tone: str
    what: str
    who: str
    why: str
    href: str = ""


def agents(cluster: Cluster) -> dict[str, Document]:
    """Return each Node's AntreaAgentInfo, which is empty if its agent has not reported."""
    if cluster.agents.forbidden:
        return {}
    keys = cluster.nodes.objects.keys() | cluster.agents.objects.keys()
    return {key[1]: cluster.agents.objects.get(key, {}) for key in sorted(keys)}


def joining(cluster: Cluster) -> list[str]:
    """Return the new Nodes whose agents have not reported yet. The controller creates their empty Infos."""
    controller: Document = next(iter(cluster.controllers.values()), {})
    return [
        name
        for name, info in agents(cluster).items()
        if not conditions.conditions_of(info)
        and is_joining(info.get("metadata", {}).get("creationTimestamp", ""), controller)
    ]


def replicas(cluster: Cluster) -> list[Document]:
    """The endpoints of the controller's Service."""
    return [each for part in cluster.replicas.values() for each in part.get("endpoints") or ()]


def replica_name(endpoint: Document) -> str:
    return str(endpoint.get("targetRef", {}).get("name") or endpoint["addresses"][0])


def is_ready(endpoint: Document) -> bool:
    return msgspec.convert(endpoint, SliceEndpoint).ready


def findings(cluster: Cluster) -> Iterator[Finding]:
    yield from _of_controllers(cluster)
    starting = set(joining(cluster))
    every = {name: info for name, info in agents(cluster).items() if name not in starting}
    running = {name for name, info in every.items() if not conditions.silence(conditions.conditions_of(info))}
    for name, info in every.items():
        for each in conditions.findings(info, running):
            if each.component != health.ENCRYPTION:  # see below, where Nodes are compared
                yield _of_daemon(f"Agent of {name}", each)
    infos = [
        each for each in cluster.agents.values() if each.get("nodeRef", {}).get("kind") != "ExternalNode"
    ]
    for mode in ("IPsec", "WireGuard"):
        with suppress(Unclear):
            for sentence in encryption.problems(infos, mode):
                name, _, why = sentence.partition(": ")
                if name not in starting and not _waits_for_joining_node(every.get(name, {})):
                    yield Finding("bad", "Not encrypted", f"Node {name}", f"{mode}: {why}")
    yield from dict.fromkeys(_address_findings(cluster))  # the addresses of an Egress can share a finding
    for policy in cluster.policies.search():
        standing = cluster.realization.of(policy)
        if standing.tone in ("warn", "bad") and not (starting and standing.word == "Realizing"):
            yield Finding(
                standing.tone,
                "Not realized",
                f"{policy.noun} {policy.name}",
                standing.why,
                address("/policies", policy=policy.reference),
            )


def _waits_for_joining_node(info: Document) -> bool:
    """Return whether the agent's encryption is incomplete, but the agent does not count that as a problem."""
    by_conditions = health.of_conditions(conditions.conditions_of(info))
    return any(each.component == health.ENCRYPTION for each in by_conditions) and not any(
        each.component == health.ENCRYPTION for each in conditions.reported(info)
    )


def of_report(report: Report) -> Iterator[Finding]:
    """Yield the problems and warnings of checks that ``antctl status`` also runs."""
    for component in report.values():
        for tone, what, listed in (
            ("bad", "Unhealthy", component.problems),
            ("warn", "Warning", component.warnings),
        ):
            for each in listed:
                yield Finding(tone, what, each.subject, f"{each.reason.rstrip('.')}. Next: {each.remedy}")


def _of_daemon(who: str, found: health.Finding) -> Finding:
    why = f"{found.cause} {found.remedy}".rstrip()
    if found.severity == "warning":
        return Finding("warn", "Warning", who, why)
    return Finding("bad", _FAILURES.get(found.component, "Unhealthy"), who, why)


def _of_controllers(cluster: Cluster) -> Iterator[Finding]:
    if cluster.controller_outage:
        yield Finding("bad", "Unreachable", "Controller", "The Kubernetes API gets no answer from it.")
    if not cluster.controllers.objects and not cluster.controllers.forbidden:
        yield Finding("bad", "Missing", "Controller", "None has ever reported. Is Antrea installed here?")
    for info in cluster.controllers.values():
        for found in conditions.findings(info):
            yield _of_daemon(f"Controller {found.replica}".rstrip(), found)
    for each in replicas(cluster):
        if not is_ready(each):
            yield Finding("warn", "Not ready", f"Controller {replica_name(each)}", "Its Pod is not ready.")


def _address_findings(cluster: Cluster) -> Iterator[Finding]:
    for holder in holders(cluster):
        who, href = f"{holder.kind} {holder.name}", address("/egress", q=holder.name)
        if holder.problem:
            yield Finding(*holder.state, who, f"{holder.dropping} {holder.problem}".lstrip(), href)
        if holder.overruled_reason == "OlderEgress":  # a more specific destination is normally intended
            yield Finding("warn", "Overruled", who, holder.overruled, href)
