"""Provoke a packet from the idle ends of the TCP connections that Node policies end.

nftables can reset an end only in response to its packet. So each end is sent a SYN, to which it must respond
with an acknowledgement (RFC 5961). A probe ends nothing: the rules in nftables judge that response.
"""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import replace
from ipaddress import IPv4Address

from agent.core.conntrack.entries import CLOSED, HOST_ZONE, Entry
from agent.core.conntrack.kernel import KernelTable
from agent.core.conntrack.verdicts import InstalledRule, RuleChain, Traffic
from agent.core.nodepolicies.ruleset import PROBE_PRIORITY, in_order
from agent.host.localaddresses import Role, local_addresses
from agent.host.netlink import Netlink
from agent.net.frame import frame, tcp_header
from agent.net.model import Direction, PolicyRule, Precedence
from agent.net.packet import address
from agent.net.protocols import PROTO_TCP, TCP_ACK, TCP_SYN
from agent.net.reject_packets import TTL
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.pace import Pace
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

ROUNDS = 3  # after a change, because a probe or its response may be lost
MIN_PAUSE, MAX_PAUSE = 1.0, 4.0  # seconds after a round; Linux answers a connection's probes twice a second
PAUSE_FACTOR = 4  # times the duration of its scan
RATE = 1000  # probes per second
BATCH = 20  # probes in one step of the event loop

_ETHERNET_HEADER = 14
_NODE = frozenset({IPv4Address(0)})  # stands for the side of a rule that is empty, because it is the Node


class IdleConnections:
    """Pass the rules to ``note_enforced`` after each change of the table. ``exempt`` are the TCP destination
    ports that bypass them.
    """

    def __init__(self, netlink: Netlink, exempt: Collection[int] = ()) -> None:
        self._netlink = netlink
        self._exempt = exempt
        self._table = KernelTable()
        self._rules: Sequence[PolicyRule] = ()
        self._rounds = 0  # that are still due
        self.loop = ReconcileLoop(
            "idle-node-connections",
            self._wake,
            expected=(OSError,),
            backoff=Backoff(1, 60),
            at_start=False,
            severity=Severity.WARNING,
        )

    def note_enforced(self, rules: Sequence[PolicyRule]) -> None:
        ends = any(rule.ends_connections and not rule.staged for rule in rules)
        self._rules, self._rounds = (rules, ROUNDS) if ends else ((), 0)
        if ends:
            self.loop.trigger()

    async def _wake(self) -> float | None:
        if not (rules := self._rules):
            return None
        self._rounds -= 1
        began = time.monotonic()
        denied = await self._find_denied(rules)
        self.loop.cooldown = min(max(PAUSE_FACTOR * (time.monotonic() - began), MIN_PAUSE), MAX_PAUSE)
        await _send(probe for each in denied for probe in _probes(*each))
        return MIN_PAUSE if denied and self._rounds > 0 else None

    async def _find_denied(self, rules: Sequence[PolicyRule]) -> list[tuple[Entry, Direction]]:
        """Return the Node's own connections that the rules end. Raises OSError.

        That includes closed entries: if only the server has sent, the client is still waiting.
        """
        own = {each.ip.packed for each in await self._netlink.call(lambda: local_addresses(Role.ANY))}
        chains, denied, pace = await asyncio.to_thread(rule_chains, rules), [], Pace()
        async with aclosing(self._table.scan()) as batches:
            async for entries in batches:
                for entry in entries:
                    if (direction := self._direction(entry, own)) and _denies(chains, entry, direction):
                        denied.append((entry, direction))
                    if pace.due():
                        await pace.yield_to_loop()
        return denied

    def _direction(self, entry: Entry, own: Collection[bytes]) -> Direction | None:
        """Return the direction of the rules that may end a TCP connection, if any."""
        if entry.zone != HOST_ZONE or entry.protocol != PROTO_TCP or entry.responder_port in self._exempt:
            return None
        if not (entry.is_open_tcp or (entry.is_stream and entry.tcp_state == CLOSED)):
            return None
        if (entry.source in own) == (entry.responder in own):  # loopback or forwarded
            return None
        return Direction.EGRESS if entry.source in own else Direction.INGRESS


def rule_chains(rules: Iterable[PolicyRule]) -> dict[Direction, RuleChain]:
    """Return the rules of each direction, in the order that they have in nftables."""
    installed = []
    for place, rule in enumerate(in_order(each for each in rules if not each.staged)):
        rule = replace(rule, precedence=Precedence(0, 0, place))
        ingress = rule.direction is Direction.INGRESS
        rule = replace(rule, destinations=_NODE) if ingress else replace(rule, sources=_NODE)
        installed.append(InstalledRule(rule, None))
    return {direction: RuleChain(installed, direction, _NODE) for direction in Direction}


def _denies(chains: dict[Direction, RuleChain], entry: Entry, direction: Direction) -> bool:
    peer = address(entry.source if direction is Direction.INGRESS else entry.responder)[0]
    if peer.is_loopback or (peer.version == 6 and peer.is_link_local):  # conntrack does not know the link
        return False
    traffic = Traffic(peer, PROTO_TCP, entry.source_port, entry.responder_port)
    return chains[direction].denies(traffic, any_policy=False)


def _probes(entry: Entry, direction: Direction) -> Iterator[tuple[bytes, str]]:
    """Yield IP packets with their destinations. Their flags leave the entry's state as it is.

    A local end gets the addresses of its socket, and a remote one those that conntrack translates. Only a
    remote server gets a plain SYN: from loopback, it could open a connection that no rule has checked.
    That probe is first, because after a reset conntrack would take it for a new connection.
    """
    client, server = (entry.source, entry.source_port), (entry.responder, entry.responder_port)
    dialed = entry.destination, entry.port
    if direction is Direction.INGRESS:
        if entry.is_open_tcp:
            yield _probe(*client, *server, TCP_SYN | TCP_ACK)
        yield _probe(*server, entry.reply_to, entry.source_port, TCP_SYN | TCP_ACK)
    else:
        if entry.is_open_tcp:
            yield _probe(*client, *dialed, TCP_SYN)
        yield _probe(*dialed, *client, TCP_SYN | TCP_ACK)


def _probe(source: bytes, source_port: int, destination: bytes, port: int, flags: int) -> tuple[bytes, str]:
    header = tcp_header(source_port, port, sequence=0, acknowledged=0, flags=flags)
    packet = frame(bytes(6), bytes(6), source, destination, PROTO_TCP, header, TTL)[_ETHERNET_HEADER:]
    return packet, address(destination)[1]


async def _send(probes: Iterable[tuple[bytes, str]]) -> None:
    """Send the probes, and log one of the failures.

    Each has its own socket, whose buffer cannot be full of packets that wait for an absent neighbor.
    """
    failure = None
    for count, (packet, destination) in enumerate(probes, 1):
        family = socket.AF_INET6 if ":" in destination else socket.AF_INET
        try:
            with socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW) as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, PROBE_PRIORITY)
                sock.sendto(packet, (destination, 0))
        except OSError as error:
            failure = f"{destination}: {error}"
        if count % BATCH == 0:
            await asyncio.sleep(BATCH / RATE)
    if failure:
        logger.warning("A connection that a Node policy ends may get no reset while it is idle: %s", failure)
