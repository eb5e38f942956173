"""Probe gateways through the tunnel.

The gateway's OVS reflects a probe without its agent. So a probe tests the path that Pod traffic takes, and an
agent's restart causes no failover. Silence is counted in probes, not seconds, so a stall of this process
does not look like a failure either. Larger probes measure the MTU, and never count as silence.
"""

from __future__ import annotations

import asyncio
import functools
import secrets
import struct
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from typing import NamedTuple

from agent.core.probing.icmp import NONCE_SIZE
from agent.core.probing.mtu import MTUMeter
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.messages import packet_out
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.multicluster.flows import ITSELF, PROBE_MAC
from agent.net.frame import frame

INTERVAL = 0.15  # seconds
MTU_INTERVAL = 5.0  # seconds
FAILOVER_AFTER = 3  # unanswered probes before traffic moves to other gateways, which is harmless if wrong
UNREACHABLE_AFTER = 20  # unanswered probes before a gateway is reported, which removes endpoints
FAILURE_TIMEOUT = FAILOVER_AFTER * INTERVAL  # the default; a longer one adds to both counts

_PROTOCOL = 253  # reserved for experiments (RFC 3692); the packet never leaves the tunnel
_PAYLOAD = struct.Struct("!4s4s16sQ")  # the target, its token, and the time of sending in nanoseconds
_IP_HEADER, _HEADERS = 20, 34
_MAC = bytes.fromhex(PROBE_MAC.replace(":", ""))


class Target(NamedTuple):
    """A gateway to probe. With a ``subject``, it answers only if it reaches that address's cluster."""

    address: IPv4Address
    subject: IPv4Address = ITSELF


@dataclass(slots=True)
class Health:
    token: bytes = field(default_factory=lambda: secrets.token_bytes(16))  # no other gateway knows it
    unanswered: int = 0
    round_trip: float | None = None  # seconds; None until the first reply
    extra_probes: int = 0  # that may go unanswered; they do not delay `known`, and so the agent's start
    reported: bool = False  # whether this Node's report lists the gateway; only then is its MTU measured
    mtu: int | None = None

    @property
    def usable(self) -> bool:
        return self.round_trip is not None and self.unanswered <= FAILOVER_AFTER + self.extra_probes

    @property
    def reachable(self) -> bool:
        return self.round_trip is not None and self.unanswered <= UNREACHABLE_AFTER + self.extra_probes

    @property
    def known(self) -> bool:
        return self.round_trip is not None or self.unanswered > UNREACHABLE_AFTER

    def count_probe(self) -> bool:
        """Count a probe as unanswered until a reply arrives. Return whether that changes a verdict."""
        before = self.usable, self.reachable, self.known
        self.unanswered += 1
        if not self.reachable:
            self.mtu = None
        return before != (self.usable, self.reachable, self.known)


class Prober:
    """Tracks the health of targets, and calls ``on_change`` when one's verdict changes."""

    def __init__(
        self,
        programmer: FlowProgrammer,
        on_change: Callable[[], None],
        failure_timeout: float = FAILURE_TIMEOUT,
    ) -> None:
        self.health: dict[Target, Health] = {}
        self._programmer = programmer
        self._on_change = on_change
        self._extra_probes = round(failure_timeout / INTERVAL) - FAILOVER_AFTER
        self._has_targets = asyncio.Event()
        self._meter = MTUMeter(
            "multicluster-mtu", programmer.node.mtu, MTU_INTERVAL, self._send_padded, self._record_mtu
        )

    def set_targets(self, targets: Collection[Target]) -> None:
        self.health = {
            target: self.health.get(target) or Health(extra_probes=self._extra_probes) for target in targets
        }
        if targets:
            self._has_targets.set()
        else:
            self._has_targets.clear()
        self._choose_measured()

    def _choose_measured(self) -> None:
        self._meter.set_targets(
            [target for target, health in self.health.items() if health.reported and health.reachable]
        )

    def is_usable(self, target: Target) -> bool:
        return target in self.health and self.health[target].usable

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._meter.queue.run())
            group.create_task(self._probe())

    async def _probe(self) -> None:
        while await self._has_targets.wait():
            for target, health in self.health.items():
                # A backlogged OpenFlow connection is no evidence, but a stopped OVS reaches no gateway.
                counts = self._send(target, health.token) or not self._programmer.connected
                if counts and health.count_probe():
                    self._on_change()
            self._choose_measured()
            await asyncio.sleep(INTERVAL)

    def _record_mtu(self, target: Target) -> None:
        self.health[target].mtu = self._meter.results[target]
        self._on_change()

    def _send_padded(self, target: Target, size: int, nonce: bytes) -> None:
        self._send(target, nonce, size)

    def _send(self, target: Target, token: bytes, size: int = 0) -> bool:
        payload = _PAYLOAD.pack(target.address.packed, target.subject.packed, token, time.monotonic_ns())
        payload = payload.ljust(size - _IP_HEADER, b"\0")
        packet = frame(_MAC, _MAC, bytes(4), target.subject.packed, _PROTOCOL, payload, 1)
        actions = a.set_address(f.TUN_DST, target.address) + a.output(self._programmer.node.tunnel_ofport)
        message = functools.partial(packet_out, packet=packet, actions=actions, match=m.in_port(a.CONTROLLER))
        return self._programmer.send(message)

    def receive(self, event: PacketIn) -> None:
        """Record a reflected probe. Raises ValueError for a malformed one."""
        if len(event.packet) < _HEADERS + _PAYLOAD.size:
            raise ValueError("the probe is truncated")
        address, subject, token, sent = _PAYLOAD.unpack_from(event.packet, _HEADERS)
        self._meter.receive(token[:NONCE_SIZE])
        health = self.health.get(Target(IPv4Address(address), IPv4Address(subject)))
        round_trip = (time.monotonic_ns() - sent) / 1e9
        longest = INTERVAL * (UNREACHABLE_AFTER + self._extra_probes)
        if health is None or token != health.token or not 0 <= round_trip <= longest:
            return
        if not health.usable:
            self._on_change()
        health.unanswered, health.round_trip = 0, round_trip
