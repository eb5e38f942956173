"""Egresses and Services that have an external address, or wait for one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from antctl.ui.cluster.mirror import Cluster
from antctl.ui.policies import words
from apis.antrea.egresses import Egress, EgressStatus


class Holder(NamedTuple):
    kind: str
    name: str
    address: str
    pool: str
    problem: str
    node: str = ""
    pods: str = ""


def holders(cluster: Cluster) -> Iterator[Holder]:
    for egress in cluster.egresses.values():
        yield _of_egress(cluster, egress)
    for service in cluster.balancers.values():
        name, addresses = (
            f"{service.metadata.namespace}/{service.metadata.name}",
            ", ".join(service.addresses),
        )
        yield Holder(
            "Service", name, addresses, service.pool, "" if addresses else _why_none(cluster, service.pool)
        )


def _of_egress(cluster: Cluster, egress: Egress) -> Holder:
    spec, status = egress.spec, egress.status or EgressStatus()
    address, problem = status.egress_ip or spec.egress_ip, ""
    if not status.egress_node:
        problem = " ".join(each.message for each in status.conditions or () if each.status != "True")
        problem = problem or (
            f"No Node has {address}." if address else _why_none(cluster, spec.external_ip_pool)
        )
    pods = words.peer(msgspec.to_builtins(spec.applied_to))
    return Holder(
        "Egress", egress.metadata.name, address, spec.external_ip_pool, problem, status.egress_node, pods
    )


def _why_none(cluster: Cluster, name: str) -> str:
    pool = cluster.pools.objects.get(("", name))
    if pool is None and not cluster.pools.forbidden:
        return f"There is no ExternalIPPool {name}."
    if pool and pool.status and pool.status.usage.used >= pool.status.usage.total:
        return f"The ExternalIPPool {name} has no address left."
    return "The controller has given it no address: `kubectl describe` has its events."
