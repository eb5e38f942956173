"""Declare the flows and groups of Service ports (implements ``parts.Flows``).

A port keeps its group IDs for its lifetime, even across agent restarts. So its flows stay the same, and
``toServices`` rules are enforced from startup, before Services have synced.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Collection, Sequence

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.ids import GroupNumbers
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.proxy.load_balancer_flows import PROTOCOLS, LoadBalancerFlows, groups_needed
from agent.features.proxy.model import BalancedPort, Changes, Endpoint, PortKey
from agent.features.proxy.nodeport_flows import node_port_flows
from agent.features.proxy.service_nat import ServiceNAT
from agent.features.proxy.service_sources import source_range_flows
from agent.net.model import IPAddress, NodeConfig
from runtime import log

logger = log.get(__name__)

STATIC = "service"
NODE_PORTS = f"{STATIC}/node-ports"
HOST_ADDRESSES = f"{STATIC}/host-addresses"

Numbers = tuple[int, ...]


class ServiceFlows:
    """Declares the flows of Services; ``programmer.commit()`` installs all that has changed as one bundle.

    Only for nodes whose pipeline has the tables of AntreaProxy (``NodeConfig.proxy``). Call ``apply`` after
    the programmer's first ``synchronize``; what earlier agents left of Services stays until they are
    known."""

    def __init__(self, programmer: FlowProgrammer, node: NodeConfig, numbers: GroupNumbers) -> None:
        build = programmer.builder(Category.SERVICE)
        self._programmer = programmer
        self._node = node
        self._numbers = numbers
        self._build = build
        self._nat = ServiceNAT(build, node)
        self._balancing = LoadBalancerFlows(build, self._nat)
        self._groups = _remembered(numbers)
        self._unheard_of = {key for ports in self._groups.values() for key in ports}
        self._ended: set[str] = set()  # groups whose IDs are released at the next commit
        self._callbacks: list[Callable[[str, str], None]] = []
        self._warned = False
        self._reserved = False
        programmer.before_sending(self._save)

    def install_static(self) -> None:
        """Declare the flows that do not depend on any Service."""
        self._programmer.set_flows(STATIC, list(self._nat.static()))
        self.set_node_addresses(())

    def set_node_addresses(self, addresses: Collection[IPAddress]) -> None:
        """Set the Node IPs at which local Pods reach NodePorts without going through the host."""
        if t.NODE_PORT_MARK in self._programmer.layout:
            self._programmer.set_flows(NODE_PORTS, list(node_port_flows(self._build, addresses)))

    def set_host_addresses(self, addresses: Collection[IPAddress]) -> None:
        """Set the IPs on the host's interfaces, which are balanced without direct server return."""
        self._programmer.set_flows(HOST_ADDRESSES, list(self._nat.without_direct_return(addresses)))

    def apply(self, changes: Changes) -> None:
        """Update or delete these Service ports, leaving the others unchanged."""
        if not self._reserved:
            # Existing flows still refer to these groups, so their IDs must not be reused.
            self._numbers.reserve(self._programmer.groups_there())
            self._reserved = True
        before = {key[:2]: self.groups(*key[:2]) for key in changes}
        for key, port in changes.items():
            if port is not None and self._node.userspace_datapath and port.protocol == "SCTP":
                self._warn(key)
                port = None
            try:
                self._set(key, port)
            except (
                ValueError,
                LookupError,
                OverflowError,
                struct.error,
            ) as error:  # this one must not hold up the others
                logger.error(
                    "Service %s/%s: its port %r is not balanced, as flows cannot express it: %s",
                    key.namespace, key.service, key.port, error,
                )  # fmt: skip
                owner = _owner(key)
                self._programmer.remove_owner(owner)  # some groups may be declared already
                self._ended.update(name for name, _ in self._numbers.items() if name.startswith(f"{owner}/"))
                self._set(key, None)
        self._numbers.save()  # in batches, to avoid blocking the event loop at startup
        for service, groups in before.items():
            if self.groups(*service) != groups:
                for callback in self._callbacks:
                    callback(*service)

    def forget_unknown(self) -> None:
        """Delete the previous agent's Service ports that no longer exist. Call after Services have synced."""
        self.apply(dict.fromkeys(self._unheard_of))

    def groups(self, namespace: str, service: str) -> frozenset[int]:
        """Return the group IDs that ``toServices`` rules match for this Service."""
        ports = self._groups.get((namespace, service), {})
        return frozenset(numbers[0] for kinds in ports.values() for numbers in kinds.values())

    def on_groups(self, callback: Callable[[str, str], None]) -> None:
        """Register ``callback(namespace, name)`` for changes of a Service's ``groups``."""
        self._callbacks.append(callback)

    def declared(self, namespace: str, service: str) -> tuple[list[Flow], list[int]] | None:
        """Return a Service's flows and group IDs for display, or None if it is not load-balanced."""
        ports = self._groups.get((namespace, service))
        if ports is None:
            return None
        flows = [flow for key in ports for flow in self._programmer.flows(_owner(key))]
        return flows, [each for kinds in ports.values() for numbers in kinds.values() for each in numbers]

    def _set(self, key: PortKey, port: BalancedPort | None) -> None:
        owner = _owner(key)
        flows: list[Flow] = []
        now: dict[str, Numbers] = {}
        if port is not None:
            for kind, endpoints in (("cluster", port.cluster), ("local", port.local)):
                if endpoints is not None:
                    now[kind] = self._want_groups(owner, kind, endpoints, bool(port.affinity))
                    flows += self._balancing.learnable(port, now[kind][0], endpoints)
            cluster, local = now.get("cluster", ()), now.get("local", ())
            for frontend in port.frontends:
                flows += self._balancing.frontend(port, key.version, frontend, cluster, local)
                flows += source_range_flows(
                    self._build, self._node, self._nat.look_up, PROTOCOLS[port.protocol], frontend
                )
            for endpoint in {*(port.cluster or ()), *(port.local or ())}:
                flows += self._balancing.endpoint(PROTOCOLS[port.protocol], endpoint)
        self._programmer.set_flows(owner, flows)
        self._unheard_of.discard(key)
        ports = self._groups.setdefault(key[:2], {})
        for kind, numbers in ports.pop(key, {}).items():
            for index in range(len(now.get(kind, ())), len(numbers)):
                self._programmer.forget_group(numbers[index])
                self._ended.add(_name(owner, kind, index))
        if now:
            ports[key] = now
        if not ports:
            del self._groups[key[:2]]

    def _want_groups(self, owner: str, kind: str, endpoints: Sequence[Endpoint], affinity: bool) -> Numbers:
        names = [_name(owner, kind, index) for index in range(groups_needed(endpoints))]
        self._ended.difference_update(names)
        numbers = tuple(self._numbers.get(name) for name in names)
        for group in self._balancing.groups(numbers, endpoints, affinity):
            self._programmer.want_group(owner, group)
        return numbers

    def _save(self) -> None:
        """Just before a commit, release the IDs of deleted groups and persist the rest.

        Reusing an ID earlier, or while a previous agent's flows remain, would let learned flows outlive their
        Service.
        """
        if not self._programmer.has_unclaimed:
            for name in sorted(self._ended):
                self._numbers.release(name)
            self._ended.clear()
        self._numbers.save()

    def _warn(self, key: PortKey) -> None:
        if not self._warned:
            self._warned = True
            logger.warning(
                "Service %s/%s has a port for SCTP, which Open vSwitch's userspace datapath cannot balance: "
                "such ports are left to kube-proxy",
                key.namespace,
                key.service,
            )


def _owner(key: PortKey) -> str:
    return "/".join((STATIC, key.namespace, key.service, key.port, str(key.version)))


def _name(owner: str, kind: str, part: int) -> str:
    """Return the key under which a group's ID is allocated."""
    return f"{owner}/{kind}/{part}" if part else f"{owner}/{kind}"


def _remembered(numbers: GroupNumbers) -> dict[tuple[str, str], dict[PortKey, dict[str, Numbers]]]:
    """Rebuild each Service port's group IDs from the persisted allocations."""
    parts: dict[tuple[PortKey, str], dict[int, int]] = {}
    for name, number in numbers.items():
        try:
            _, namespace, service, port, version, kind, *part = name.split("/")
            key = PortKey(namespace, service, port, int(version))
            parts.setdefault((key, kind), {})[int(part[0]) if part else 0] = number
        except ValueError:
            logger.warning("Ignoring the saved group with invalid name %r and ID %d", name, number)
    found: dict[tuple[str, str], dict[PortKey, dict[str, Numbers]]] = {}
    for (key, kind), by_part in parts.items():
        kinds = found.setdefault(key[:2], {}).setdefault(key, {})
        kinds[kind] = tuple(by_part[part] for part in sorted(by_part))
    return found
