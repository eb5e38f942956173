"""Summarize a member's Gateways and their probes of other clusters. All functions raise CommandError."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime

import msgspec

from antctl.health import pathmtu
from antctl.health.components import Component, Problem
from antctl.health.conditions import SILENT
from antctl.kube.client import Kube, Object, abbreviate, annotation, condition, name_of
from apis.multicluster import details, names
from client.resources import CLUSTER_INFO_IMPORTS, GATEWAYS

_CHECK_AGENT = "Run antctl status, and check that the agents have multicluster.enableGateway set."
_CHECK_NETWORK = "Run antctl mc status in that cluster, and allow the tunnel's port between the gateways."


@dataclass(frozen=True, slots=True)
class Peer:
    cluster_id: str
    path: str
    service_cidr: str
    gateway_ips: list[str]
    probes: dict[str, list[details.PeerReport]]  # by local Gateway

    def to_document(self) -> Object:
        head = {"clusterID": self.cluster_id, "path": self.path, "serviceCIDR": self.service_cidr}
        return head | {"gatewayIPs": self.gateway_ips, "probes": msgspec.to_builtins(self.probes)}

    def to_row(self) -> list[str]:
        probes = [probe for each in self.probes.values() for probe in each]
        probed, answers = {p.gateway_ip for p in probes}, [p for p in probes if p.reachable]
        reached = (
            f"{len({p.gateway_ip for p in answers})}/{len(probed)} reachable" if probed else "not probed"
        )
        slowest = f"{max(p.round_trip_milliseconds or 0 for p in answers):.1f} ms" if answers else ""
        cells = (self.cluster_id, self.path, self.service_cidr, reached, slowest)
        return [cell if cell.isprintable() else ascii(cell) for cell in cells]


def local(kube: Kube, namespace: str) -> tuple[Component, dict[str, details.GatewayReport]]:
    """Return the health of this cluster's Gateways, and the reports of the live ones by name."""
    gateways, reports, problems = kube.items(GATEWAYS.path(namespace=namespace)), {}, {}
    if not gateways:
        remedy = f"kubectl annotate node NODE {names.GATEWAY}=true --overwrite"
        return Component("none", [Problem("Gateways", "no ready Node is a gateway", remedy)]), {}
    times = {}
    for gateway in gateways:
        name = name_of(gateway)
        try:
            if report := details.gateway_report(gateway["metadata"].get("annotations")):
                times[name], reports[name] = datetime.fromisoformat(report.time).timestamp(), report
            else:
                problems[name] = "its agent has not reported"
        except ValueError as error:
            problems[name] = str(error)
    if reports:  # a dead gateway cannot update its report, so the newest one decides
        newest = max(reports, key=lambda name: times[name])
        dead = sorted(reports.keys() - {newest, *reports[newest].live_gateways})
        problems |= dict.fromkeys(dead, f"it does not answer the probes of {newest}")
    live = {name: report for name, report in reports.items() if name not in problems}
    summary = f"{len(live)}/{len(gateways)} live: {abbreviate(sorted(live)) or 'none'}"
    return Component(
        summary, [Problem(f"Gateway {n}", why, _CHECK_AGENT) for n, why in problems.items()]
    ), live


def peers(
    kube: Kube, namespace: str, reports: dict[str, details.GatewayReport]
) -> tuple[Component, list[Peer]]:
    """Return the health of the paths to the other members, and a description of each."""
    found, problems = [], []
    for imported in kube.items(CLUSTER_INFO_IMPORTS.path(namespace=namespace)):
        spec = imported.get("spec", {})
        cluster_id = spec.get("clusterID", "")
        peer = Peer(
            cluster_id,
            annotation(imported, names.PATH) or names.TRANSLATED,
            spec.get("serviceCIDR", ""),
            [each.get("gatewayIP", "") for each in spec.get("gatewayInfos") or ()],
            {
                name: [p for p in report.peers if p.cluster_id == cluster_id]
                for name, report in reports.items()
            },
        )
        found.append(peer)
        if problem := _diagnose(peer, imported):
            problems.append(Problem(f"Cluster {cluster_id}", *problem))
    return Component(f"{len(found) - len(problems)}/{len(found)} healthy", problems), found


def path_mtu(members: list[Peer], reports: dict[str, details.GatewayReport]) -> Component:
    """Return whether full-size Pod packets pass between this cluster's gateways and the other members'."""
    oldest = (datetime.now(UTC) - SILENT).timestamp()
    recent = {
        name for name, each in reports.items() if datetime.fromisoformat(each.time).timestamp() > oldest
    }
    paths = [
        pathmtu.Path(
            f"{name} to {peer.cluster_id} ({probe.gateway_ip})",
            reports[name].mtu,
            probe.mtu if name in recent else None,
        )
        for peer in members
        for name, probes in peer.probes.items()
        for probe in probes
    ]
    unprobed = [f"this cluster to {peer.cluster_id}" for peer in members if not any(peer.probes.values())]
    return pathmtu.judge(paths, "paths between gateways", "every member's antrea-agent.conf", unprobed)


def _diagnose(peer: Peer, imported: Object) -> tuple[str, str] | None:
    """Return a reason and a remedy, or None."""
    if peer.path == names.REFUSED:
        reason = condition(imported, "Accepted").get("message", "it is refused")
        return reason, "Make the clusters meet the requirements in docs/tasks/multicluster.md."
    failed = [
        f"{p.gateway_ip} from {name}" for name, each in peer.probes.items() for p in each if not p.reachable
    ]
    if failed:
        return f"cannot reach gateway {abbreviate(failed)}", _CHECK_NETWORK
    if peer.path == names.DIRECT and not peer.probes:
        return "this cluster has no live gateway", "Correct the problem under Gateways."
    if peer.path == names.DIRECT and not any(peer.probes.values()):
        return "no gateway has probed it yet", _CHECK_AGENT
    return None
