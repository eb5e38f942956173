"""Report a ClusterSet's health from one cluster's point of view. All functions raise CommandError."""

from __future__ import annotations

import dataclasses
from contextlib import suppress

from antctl.errors import CommandError
from antctl.health.components import Component, Problem, workload
from antctl.kube.client import Kube, Object, condition, name_of, poll
from antctl.multicluster import gateways
from antctl.multicluster.deploy import deployment_path
from antctl.multicluster.objects import require_items
from antctl.output import table
from antctl.status.reporting import Report, is_healthy, to_text
from apis.multicluster import names
from client.resources import CLUSTER_SETS, RESOURCE_IMPORTS, SERVICE_EXPORTS, SERVICE_IMPORTS

_PEER_COLUMNS = ("CLUSTER", "PATH", "SERVICE-CIDR", "GATEWAYS", "ROUND-TRIP")


@dataclasses.dataclass(frozen=True, slots=True)
class Status:
    cluster_set: Object
    components: Report
    peers: list[gateways.Peer]

    def to_document(self) -> Object:
        return {
            "clusterSet": name_of(self.cluster_set),
            "namespace": self.cluster_set["metadata"]["namespace"],
            "clusterID": self.cluster_set["spec"].get("clusterID", ""),
            "role": "member" if is_member(self.cluster_set) else "leader",
            "healthy": is_healthy(self.components),
            "components": [
                {"name": name, **dataclasses.asdict(each)} for name, each in self.components.items()
            ],
            "peers": [peer.to_document() for peer in self.peers],
        }

    def to_text(self) -> str:
        title = "ClusterSet {clusterSet}: {role} {clusterID}, in Namespace {namespace}\n"
        text = title.format_map(self.to_document()) + to_text(self.components, "antctl mc status")
        rows = [peer.to_row() for peer in self.peers]
        return f"{text}\n{table.render(_PEER_COLUMNS, rows)}" if rows else text


def is_member(cluster_set: Object) -> bool:
    """Only a member's ClusterSet names a token."""
    return bool(cluster_set["spec"]["leaders"][0].get("secret"))


def cluster_statuses(obj: Object) -> dict[str, dict[str, Object]]:
    """Return the conditions in status.clusterStatuses, by cluster ID and type."""
    return {
        entry.get("clusterID", ""): {each.get("type", ""): each for each in entry.get("conditions") or ()}
        for entry in obj.get("status", {}).get("clusterStatuses") or ()
    }


def _failure(found: Object) -> str:
    """Return why a condition is not true, or ""."""
    return "" if found.get("status") == "True" else found.get("message") or found.get("reason") or "no status"


def connection_error(cluster_set: Object) -> str:
    """Return why a member is not connected to its leader, or ""."""
    ready = cluster_statuses(cluster_set).get(cluster_set["spec"]["leaders"][0]["clusterID"], {}).get("Ready")
    if not ready or cluster_set["status"].get("observedGeneration") != cluster_set["metadata"]["generation"]:
        namespace = cluster_set["metadata"]["namespace"]
        return f"no controller has reported a status; check that {names.CONTROLLER} runs in {namespace}"
    return _failure(ready)


def wait(kube: Kube, namespace: str, timeout: float) -> list[Status]:
    """Return the status of each ClusterSet once all are healthy, or after ``timeout`` seconds."""
    found: list[Status] = []

    def check() -> bool:
        with suppress(CommandError):  # the last attempt raises it
            found[:] = _collect(kube, namespace)
        return bool(found) and all(is_healthy(each.components) for each in found)

    return found if timeout > 0 and poll(check, timeout) else _collect(kube, namespace)


def _collect(kube: Kube, namespace: str) -> list[Status]:
    cluster_sets = [each for each in require_items(kube, CLUSTER_SETS, namespace) if "spec" in each]
    if not cluster_sets:
        raise CommandError("no ClusterSet found: run antctl mc init or antctl mc join")
    return [_status(kube, each) for each in cluster_sets]


def _status(kube: Kube, cluster_set: Object) -> Status:
    namespace, components = cluster_set["metadata"]["namespace"], {}
    peers: list[gateways.Peer] = []
    if controller := workload(kube, deployment_path(namespace)):
        components["Controller"] = controller
    if is_member(cluster_set):
        components["Leader"] = _leader(cluster_set)
        if problems := _member_problems(cluster_set):
            components["Member"] = Component(cluster_set["spec"].get("clusterID", ""), problems)
        components["Gateways"], reports = gateways.local(kube, namespace)
        components["Peers"], peers = gateways.peers(kube, namespace, reports)
        components["Path MTU"] = gateways.path_mtu(peers, reports)
        components["Services"] = _services(kube)
    else:
        components["Members"] = _members(cluster_set)
        components["Policies"] = _policies(kube, cluster_set)
    return Status(cluster_set, components, peers)


def _leader(cluster_set: Object) -> Component:
    leader, error = cluster_set["spec"]["leaders"][0], connection_error(cluster_set)
    remedy = "Check the leader's API server and controller. To replace the token, run antctl mc join again."
    problems = [Problem(f"Leader {leader['clusterID']}", error, remedy)] if error else []
    return Component(f"{leader['clusterID']} at {leader.get('server')}", problems)


def _member_problems(cluster_set: Object) -> list[Problem]:
    """Return the false conditions of a connected member, such as a policy that holds back its tunnels."""
    if connection_error(cluster_set):
        return []
    remedy = f"Correct that. {names.CONTROLLER} then continues by itself."
    return [
        Problem(f"Condition {each.get('type')}", reason, remedy)
        for each in cluster_set["status"].get("conditions") or ()
        if (reason := _failure(each))
    ]


def _members(cluster_set: Object) -> Component:
    if "status" not in cluster_set:
        remedy = f"Check that {names.CONTROLLER} runs as leader for this Namespace."
        return Component("unknown", [Problem(name_of(cluster_set), "it has no status", remedy)])
    members = cluster_statuses(cluster_set)
    problems = [
        Problem(f"Member {member}", reason, "Run antctl mc status in that cluster.")
        for member, conditions in members.items()
        if (reason := _failure(conditions.get("Ready", {})))
    ]
    return Component(f"{len(members) - len(problems)}/{len(members)} connected", problems)


def _services(kube: Kube) -> Component:
    exports, problems = kube.items(SERVICE_EXPORTS.path()), []
    for export in exports:
        namespace, name = export["metadata"]["namespace"], name_of(export)
        for kind, unhealthy in (("Valid", "False"), ("Ready", "False"), ("Conflict", "True")):
            if (found := condition(export, kind)).get("status") == unhealthy:
                reason = f"{found.get('reason')}: {found.get('message')}"
                remedy = f"kubectl -n {namespace} describe serviceexport {name}"
                problems.append(Problem(f"ServiceExport {namespace}/{name}", reason, remedy))
                break
    return Component(f"{len(exports)} exported, {len(kube.items(SERVICE_IMPORTS.path()))} imported", problems)


def _policies(kube: Kube, cluster_set: Object) -> Component:
    namespace, members = cluster_set["metadata"]["namespace"], cluster_statuses(cluster_set)
    imports = kube.items(RESOURCE_IMPORTS.path(namespace=namespace))
    policies = [each for each in imports if each.get("spec", {}).get("kind") == names.KIND_POLICY]
    problems = [
        Problem(
            f"Policy {policy['spec'].get('name')} in {member}",
            reason,
            f"kubectl -n {namespace} describe resourceimport {name_of(policy)}",
        )
        for policy in policies
        for member, conditions in cluster_statuses(policy).items()
        for reason in map(_failure, conditions.values())
        if reason and member in members
    ]
    return Component(f"{len(policies)} replicated", problems)
