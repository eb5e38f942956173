"""Derive Traceflow observations from a packet-in's table, registers and conntrack fields (Antrea v2.7)."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Protocol

from agent.core.interfaces import InterfaceStore
from agent.core.providers import Egresses
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.tables import Layout
from agent.features.traceflow.deciders import Decider
from agent.features.traceflow.near_matches import Refused
from agent.net.model import Action as RuleAction
from agent.net.model import Address, Direction, IPAddress, NodeConfig, OFPort
from agent.net.packet import Packet, address
from apis.antrea.drops import BY_CODE
from apis.antrea.traceflows import (
    HOLD,
    TO_OTHER_CLUSTER,
    TUNNEL_GUARD,
    Action,
    Component,
    NodeResult,
    Observation,
)

SENDER, RECEIVER = "Sender", "Receiver"
KUBE_PROXY = "kube-proxy"


class Policies(Protocol):
    """Looks up the policy rules that affected a packet. Implemented by ``deciders.RuleLookup``."""

    def by_number(self, conjunction: int) -> Decider: ...

    def isolating(self, direction: Direction, pod: Address) -> str: ...

    async def nearest(self, refused: Refused) -> str: ...


class Observer:
    """Interprets packet-ins. ``is_pod`` tests for a Pod IP on any Node; ``egresses`` is None if disabled."""

    def __init__(
        self,
        node: NodeConfig,
        layout: Layout,
        interfaces: InterfaceStore,
        policies: Policies,
        is_pod: Callable[[IPAddress], bool],
        egresses: Egresses | None,
        port_fault: Callable[[int], Observation | None] = lambda _: None,
    ) -> None:
        self.port_fault = port_fault
        self._node = node
        tables = (*layout.tables, t.EGRESS_MARK, t.DROPPED)
        self._tables = {layout.number(table): table for table in tables if table in layout}
        self._interfaces = interfaces
        self._policies = policies
        self._is_pod = is_pod
        self._egresses = egresses

    def result(
        self, event: PacketIn, packet: Packet, sender: int, *, by_host: bool = False
    ) -> NodeResult | None:
        """Return this Node's observations, or None if the packet's fate is not decided yet.

        ``sender`` is the source Pod's port, or 0 if it is remote. ``by_host`` marks Service traffic, which
        goes to kube-proxy if OVS finds no endpoint. Raises ValueError for a malformed packet-in.
        """
        in_port, registers = event.registers()
        table = self._tables[event.table]
        sent_here = in_port == sender != 0
        steps = [self._entry(event, packet, sent_here), *self._allowed(event, packet, registers)]
        if table is t.OUTPUT and (fault := self.port_fault(r.TARGET_PORT.read(registers))):
            steps.append(fault)
        elif table is t.OUTPUT:
            balanced = any(step.component == Component.LB for step in steps)
            steps += self._leaving(event, packet, registers, by_host and sent_here and not balanced)
        elif (denied := self._denied(table, packet, registers)) is not None:
            steps.append(denied)
        else:
            return None
        role = SENDER if sent_here else RECEIVER
        return NodeResult(self._node.name, role, int(time.time()), tuple(steps))

    def _entry(self, event: PacketIn, packet: Packet, sent_here: bool) -> Observation:
        if not sent_here:
            return Observation(Component.FORWARDING, action=Action.RECEIVED)
        source = _tracked(event, packet, f.CT_NW_SRC, f.CT_IPV6_SRC) or packet.source
        return Observation(Component.SPOOF_GUARD, action=Action.FORWARDED, src_pod_ip=address(source)[1])

    def _allowed(self, event: PacketIn, packet: Packet, registers: list[int]) -> Iterator[Observation]:
        """Yield the observations for Service load balancing and for the rules that allowed the packet."""
        source = _tracked(event, packet, f.CT_NW_SRC, f.CT_IPV6_SRC) or packet.source
        destination = _tracked(event, packet, f.CT_NW_DST, f.CT_IPV6_DST) or packet.destination
        if (source, destination) != (packet.source, packet.destination):
            target, text = address(packet.destination)
            pod = self._interfaces.by_ip(target)
            yield Observation(
                Component.LB,
                action=Action.FORWARDED,
                pod=f"{pod.namespace}/{pod.pod}" if pod is not None else "",
                translated_src_ip=address(packet.source)[1] if source != packet.source else "",
                translated_dst_ip=text,
            )
        for register, table in (
            (r.EGRESS_CONJUNCTION, t.EGRESS_RULE),
            (r.INGRESS_CONJUNCTION, t.INGRESS_RULE),
        ):
            if number := register.read(registers):
                decider = self._policies.by_number(number)
                yield _decided(table, Action.FORWARDED, decider)

    def _denied(self, table: t.Table, packet: Packet, registers: list[int]) -> Observation | None:
        """Return the observation for a dropped or rejected packet, or None if it continues."""
        if table is t.DROPPED:
            reason = BY_CODE[r.DROP_REASON.read(registers)]
            return Observation(Component.FORWARDING, reason.value, Action.DROPPED)
        if table is t.ENDPOINT_DNAT:  # no endpoint
            return Observation(Component.LB, table.name, Action.REJECTED)
        if table is t.EGRESS_MARK:
            return self._egress(Action.DROPPED, packet, registers)
        if table is t.L2_FORWARDING_CALC:
            return Observation(Component.FORWARDING, TUNNEL_GUARD, Action.DROPPED)
        direction = next(one for one, tables in TABLES.items() if table in (tables.metric, tables.kubernetes))
        if table is TABLES[direction].metric:
            if (number := r.DENIED_CONJUNCTION.read(registers)) == r.BY_HOLD:
                return Observation(Component.FORWARDING, HOLD, Action.DROPPED)
            decider = self._policies.by_number(number)
            action = Action.REJECTED if decider.action is RuleAction.REJECT else Action.DROPPED
            return _decided(table, action, decider)
        # No rule of a Kubernetes policy allows it, which matters to an isolated pod.
        names = self._policies.isolating(direction, _isolated(direction, packet, registers))
        return _decided(TABLES[direction].default, Action.DROPPED, Decider(names)) if names else None

    def refused(self, event: PacketIn, packet: Packet) -> Refused | None:
        """Return the packet's details if no Kubernetes NetworkPolicy rule allowed it, otherwise None."""
        table, (_, registers) = self._tables[event.table], event.registers()
        for direction, tables in TABLES.items():
            if table is tables.kubernetes:
                return Refused.of(packet, direction, _isolated(direction, packet, registers))
        return None

    async def hint(self, refused: Refused) -> str:
        """Describe the rules that come closest to allowing the dropped packet."""
        return await self._policies.nearest(refused)

    def _leaving(
        self, event: PacketIn, packet: Packet, registers: list[int], by_host: bool
    ) -> Iterator[Observation]:
        """Yield the observations for a packet that is output to a Pod, the tunnel or the gateway."""
        node, port = self._node, r.TARGET_PORT.read(registers)
        target, _ = address(packet.destination)
        step = Observation(Component.FORWARDING, t.OUTPUT.name)
        if port == node.tunnel_ofport != 0:
            if r.REMOTE_EGRESS.read(registers):
                yield self._egress(Action.TO_EGRESS_NODE, packet, registers)
            end = event.value(f.TUN_DST) or event.value(f.TUN_IPV6_DST)
            step.action, step.tunnel_dst_ip = Action.FORWARDED, address(end)[1] if end else ""
            if packet.frame[:6].hex(":") == r.MULTICLUSTER_MAC:
                step.action, step.component_info = Action.OUT_OF_NETWORK, TO_OTHER_CLUSTER
        elif port not in (node.gateway_ofport, node.uplink_ofport):
            pod = self._interfaces.by_ofport(port)
            step.action, step.pod = Action.DELIVERED, f"{pod.namespace}/{pod.pod}" if pod is not None else ""
        elif not by_host and self._is_guarded(packet):
            step.action, step.component_info = Action.DROPPED, TUNNEL_GUARD
        elif target in node.gateway_ips:
            step.action = Action.DELIVERED
        elif by_host:
            step.action = Action.FORWARDED
            yield step
            step = Observation(Component.LB, KUBE_PROXY, Action.FORWARDED)
        else:
            mark = int.from_bytes(event.value(f.PKT_MARK) or b"", "big") & r.EGRESS_MARK.mask
            if mark:
                yield self._egress(Action.MARKED_FOR_SNAT, packet, registers, mark)
            step.action = Action.FORWARDED if not mark and self._is_pod(target) else Action.OUT_OF_NETWORK
        yield step

    def _is_guarded(self, packet: Packet) -> bool:
        """Return whether the host drops this request as a tunnel packet (see agent.host.hostrules)."""
        if (tunnels := self._node.tunnels) is None or self._node.tunnel_packets_from_pods:
            return False
        return packet.protocol == tunnels.protocol_number and tunnels.port in (0, packet.destination_port)

    def _egress(self, action: Action, packet: Packet, registers: list[int], mark: int = 0) -> Observation:
        used = None
        if self._egresses is not None and (number := r.EGRESS_NUMBER.read(registers)):
            used = self._egresses.by_number(number)
        elif self._egresses is not None:
            used = self._egresses.used_by(address(packet.source)[0], mark, address(packet.destination)[0])
        return Observation(
            Component.EGRESS,
            action=action,
            egress=used.name if used is not None else "",
            egress_ip=used.ip if used is not None else "",
            egress_node=used.node if used is not None else "",
        )


def _isolated(direction: Direction, packet: Packet, registers: list[int]) -> Address:
    """Return the Pod's key in ``PolicyRule.isolated``: its port for ingress, its IP for egress."""
    if direction is Direction.INGRESS:
        return OFPort(r.TARGET_PORT.read(registers))
    return address(packet.source)[0]


def _decided(table: t.Table, action: Action, decider: Decider) -> Observation:
    return Observation(
        Component.NETWORK_POLICY,
        table.name,
        action,
        network_policy=decider.policy,
        network_policy_rule=decider.rule,
    )


def _tracked(event: PacketIn, packet: Packet, ipv4: f.Field, ipv6: f.Field) -> bytes | None:
    """Return an IP from conntrack's original tuple, or None if it is unset (OVS gives zeros for ICMPv6)."""
    found = event.value(ipv4 if packet.version == 4 else ipv6)
    return found if found is not None and any(found) else None
