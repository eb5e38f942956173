"""Merge the exports of one Service by the rules of the Multi-Cluster Services API (KEP-1645)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from computation.clusterset.exports import (
    Address,
    ExportedService,
    Port,
    Properties,
    Subset,
    Subsets,
    filter_subsets,
    fit_one_service,
)

_CONFLICTS = {
    "headless": "TypeConflict",
    "session_affinity": "SessionAffinityConflict",
    "affinity_seconds": "SessionAffinityConfigConflict",
    "internal_traffic_policy": "InternalTrafficPolicyConflict",
    "traffic_distribution": "TrafficDistributionConflict",
    "labels": "LabelsConflict",
    "annotations": "AnnotationsConflict",
}


@dataclass(frozen=True, slots=True)
class MergedService:
    clusters: tuple[str, ...]  # the oldest export first
    ports: tuple[Port, ...]
    properties: Properties
    conflicts: Mapping[str, tuple[str, ...]]  # the clusters that differ from the oldest, by reason


@dataclass(frozen=True, slots=True)
class EndpointGroup:
    cluster: str
    subset: Subset
    active: bool  # false: known, but not to be used now


def merge(exports: Iterable[ExportedService]) -> MergedService:
    """Merge one or more exports. The oldest decides each property; younger ones add ports that still fit."""
    ordered = sorted(exports, key=lambda each: (each.created, each.cluster))
    oldest = ordered[0]
    ports: list[Port] = []
    for port in dict.fromkeys(port for export in ordered for port in export.ports):
        if fit_one_service([*ports, port]):
            ports.append(port)
    differing = {
        "PortConflict": tuple(each.cluster for each in ordered if set(each.ports) != set(oldest.ports))
    }
    for field, reason in _CONFLICTS.items():
        value = getattr(oldest.properties, field)
        differing[reason] = tuple(
            each.cluster for each in ordered if getattr(each.properties, field) != value
        )
    conflicts = {reason: clusters for reason, clusters in differing.items() if clusters}
    return MergedService(tuple(each.cluster for each in ordered), tuple(ports), oldest.properties, conflicts)


def map_ports(subsets: Subsets, exported: Sequence[Port], merged: Sequence[Port]) -> Subsets:
    """Give a cluster's target ports the merged Service's names. It serves only the ports it exports."""
    by_number = {port.number: port.name for port in merged}
    renamed = {
        (port.name, port.protocol): by_number[port.number] for port in exported if port.number in by_number
    }
    mapped = []
    for subset in subsets:
        ports = tuple(
            replace(port, name=name)
            for port in subset.ports
            if (name := renamed.get((port.name, port.protocol))) is not None
        )
        if ports or not exported:  # a headless Service needs no ports
            mapped.append(Subset(subset.addresses, ports))
    return tuple(mapped)


def combine(subsets: Iterable[Subset]) -> Subsets:
    """Return one sorted subset for each set of ports that has endpoints."""
    grouped: dict[tuple[Port, ...], dict[str, Address]] = {}
    for subset in sorted(subsets):
        grouped.setdefault(tuple(sorted(subset.ports)), {}).update(
            (each.ip, each) for each in subset.addresses
        )
    return tuple(
        Subset(tuple(sorted(found.values())), ports) for ports, found in sorted(grouped.items()) if found
    )


def select(
    endpoints: Mapping[str, Subsets], unreachable: Collection[str], preferred: str = ""
) -> list[EndpointGroup]:
    """Decide which endpoints get traffic. The cluster ``preferred`` gets all of it for its ready ports."""
    first = filter_subsets(endpoints.get(preferred, ()), terminating=False)
    served = {port.name for subset in first for port in subset.ports}
    groups = []
    for cluster, subsets in sorted(endpoints.items()):
        if cluster == preferred or cluster in unreachable or not first:
            groups += [EndpointGroup(cluster, each, cluster not in unreachable) for each in combine(subsets)]
            continue
        for active in (True, False):
            parts = []
            for subset in subsets:
                ports = tuple(port for port in subset.ports if (port.name not in served) == active)
                if ports or not (subset.ports or active):
                    parts.append(Subset(subset.addresses, ports))
            groups += [EndpointGroup(cluster, each, active) for each in combine(parts)]
    return groups
