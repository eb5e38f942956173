"""Send a round of probes on each path, and count the replies to the previous round."""

from __future__ import annotations

import functools
import secrets
from collections import Counter
from collections.abc import Collection
from typing import NamedTuple

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.messages import packet_out
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.nodeprobes import flows
from agent.features.nodeprobes.history import DOUBTFUL, History
from agent.net.model import IPAddress
from agent.net.wellknown import PROBE_IP
from apis.antrea.connectivity import State


class Target(NamedTuple):
    node: str
    ip: IPAddress  # of the Node's gateway, or an Egress IP
    tunnel_end: IPAddress | None = None  # only for an Egress IP


class Prober:
    """Each round ends with a control packet, which OVS returns at once. A round without it does not count,
    because the fault is on this Node.
    """

    def __init__(self, programmer: FlowProgrammer) -> None:
        self.histories: dict[Target, History] = {}
        self._programmer = programmer
        self._sources = {ip.version: ip for ip in programmer.node.gateway_ips}
        self._routing = flows.routing_actions(programmer.layout)
        self._sent: dict[Target, int] = {}
        self._unanswered: dict[bytes, Target | None] = {}  # by nonce; None for the control packet
        self._void_rounds = 0  # consecutive ones

    def state(self, target: Target) -> State:
        history = self.histories.get(target)
        return State.UNKNOWN if history is None or self._void_rounds >= DOUBTFUL else history.state

    def receive(self, event: PacketIn) -> None:
        self._unanswered.pop(event.packet[-flows.NONCE_SIZE :], None)

    def finish_round(self) -> bool:
        """Record the results. Return whether the round counts."""
        lost, sent = Counter(self._unanswered.values()), self._sent
        self._unanswered, self._sent = {}, {}
        if lost[None] or not self._programmer.has_flows:
            self._void_rounds += 1
            return False
        self._void_rounds = 0
        for target, count in sent.items():
            self.histories[target].record(count, count - lost[target])
        return True

    def start_round(self, targets: Collection[Target]) -> None:
        self.histories = {target: self.histories.get(target) or History() for target in targets}
        if not targets:
            return
        self._sent = {target: history.probes for target, history in self.histories.items()}
        complete = self._programmer.has_flows and all(
            self._probe(target) for target, count in self._sent.items() for _ in range(count)
        )
        if complete:
            self._send(None, self._programmer.node.gateway_ips[0], flows.TO_AGENT)
        else:
            self._unanswered[b""] = None

    def _probe(self, target: Target) -> bool:
        if target.tunnel_end is None:
            return self._send(target, target.ip, self._routing)
        actions = flows.tunnel_actions(self._programmer.node, target.tunnel_end)
        return self._send(target, PROBE_IP[target.ip.version], actions)

    def _send(self, target: Target | None, destination: IPAddress, actions: bytes) -> bool:
        nonce = secrets.token_bytes(flows.NONCE_SIZE)
        self._unanswered[nonce] = target
        packet = flows.probe(self._sources[destination.version], destination, nonce)
        message = functools.partial(packet_out, packet=packet, actions=actions, match=m.in_port(a.CONTROLLER))
        return self._programmer.send(message)
