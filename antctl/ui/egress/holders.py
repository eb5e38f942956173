"""Egresses and Services that have an external address, or wait for one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from antctl.ui.cluster import words
from antctl.ui.cluster.mirror import Cluster
from apis.addresses import AddressError, parse_ip
from apis.antrea.egresses import Egress, EgressStatus


class Holder(NamedTuple):
    """One address of an Egress, or the addresses of a Service."""

    kind: str
    name: str
    address: str
    pool: str
    problem: str
    node: str = ""
    pods: str = ""
    destinations: str = ""
    strict: str = ""  # a description, if the Egress has strictEnforcement
    dropping: str = ""  # a description, if this address's problem makes the Egress drop traffic
    overruled: str = ""  # the message of that condition
    overruled_reason: str = ""

    @property
    def state(self) -> tuple[str, str]:
        """The tone and the text of the status."""
        if self.dropping:
            return "bad", "Dropping traffic"
        return ("warn", "Not assigned") if self.problem else ("good", "Assigned")


def holders(cluster: Cluster) -> Iterator[Holder]:
    for egress in cluster.egresses.values():
        yield from _of_egress(cluster, egress)
    for service in cluster.balancers.values():
        name, addresses = (
            f"{service.metadata.namespace}/{service.metadata.name}",
            ", ".join(service.addresses),
        )
        yield Holder(
            "Service", name, addresses, service.pool, "" if addresses else _why_none(cluster, service.pool)
        )


def _of_egress(cluster: Cluster, egress: Egress) -> Iterator[Holder]:
    spec, status = egress.spec, egress.status or EgressStatus()
    conditions = status.conditions or ()
    failures = {each.type: each.message for each in conditions if each.status != "True"}
    overruled = next((each for each in conditions if each.type == "Overruled"), None)
    destinations = "; ".join(
        each.cidr + (f" except {', '.join(each.except_)}" if each.except_ else "")
        for each in spec.destinations or ()
    )
    nodes = [
        "" if status.is_refused(each) else status.assignment(each.ip).egress_node for each in spec.addresses
    ]
    working = {_family(each.ip) for each, node in zip(spec.addresses, nodes, strict=True) if node}
    for address, node in zip(spec.addresses, nodes, strict=True):
        ip, pool = address
        problem = dropping = ""
        if not node:
            problem = (
                (failures["IPAllocated"] if status.is_refused(address) else status.assignment(ip).message)
                or ("" if status.assignments and ip else " ".join(failures.values()))
                or (f"No Node has {ip}." if ip else _why_none(cluster, pool))
            )
            if spec.strict_enforcement and not (_family(ip) in working if ip else working):
                dropping = f"The Egress has no working {_family(ip) + ' ' if working else ''}address."
        yield Holder(
            "Egress",
            egress.metadata.name,
            ip,
            pool,
            problem,
            node,
            words.peer(msgspec.to_builtins(spec.applied_to)),
            destinations,
            "Strict: drops traffic that has no working address" if spec.strict_enforcement else "",
            dropping,
            overruled.message if overruled else "",
            overruled.reason if overruled else "",
        )


def _family(ip: str) -> str:
    try:
        return f"IPv{parse_ip(ip).version}"
    except AddressError:  # it has no IP yet
        return "IPv4"


def _why_none(cluster: Cluster, name: str) -> str:
    pool = cluster.pools.objects.get(("", name))
    if pool is None and not cluster.pools.forbidden:
        return f"There is no ExternalIPPool {name}."
    if pool and pool.status and pool.status.usage.used >= pool.status.usage.total:
        return f"The ExternalIPPool {name} has no address left."
    return "The controller has given it no address: `kubectl describe` has its events."
