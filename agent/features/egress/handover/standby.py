"""Copy an Egress IP's connections ahead of time to its *standby*, the Node that takes over after a failure.

The standby polls the owner. The copies enter its kernel only when it takes the IP.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Collection, Mapping, Sequence
from itertools import chain, islice

from agent.core.nodes.objects import NodeFacts
from agent.features.egress.handover import bindings, protocol
from agent.features.egress.handover.copies import Copies
from agent.features.egress.handover.protocol import Binding, HandoverError, Request, Response, Step
from agent.features.egress.handover.receiver import install
from agent.features.egress.handover.scope import Scope
from agent.net.model import IPAddress, NodeConfig
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import WorkQueue

logger = log.get(__name__)

PAUSE_FACTOR = 20  # the pause after a snapshot, as a multiple of the processor time that it took
RECOVERY_TIMEOUT = 5.0  # seconds for which a rebooted owner waits for its standbys


class Snapshot:
    """The owner's side. All standbys share one listing of conntrack, however often they request it."""

    def __init__(self) -> None:
        self._connections: dict[bytes, list[Binding]] = {}
        self._expires = 0.0
        self._lock = asyncio.Lock()

    async def respond(self, nonce: bytes, ips: Collection[bytes], assigned: Collection[bytes]) -> Response:
        """List the connections of those ``ips`` that are assigned to this Node. Raises OSError."""
        async with self._lock:
            if ips and self._expires <= time.monotonic():
                started = time.thread_time()
                self._connections = await _list_established(assigned)
                pause = PAUSE_FACTOR * (time.thread_time() - started)
                self._expires = time.monotonic() + max(pause, protocol.COPY_INTERVAL / 2)
        found = {ip: each for ip, each in self._connections.items() if ip in ips and ip in assigned}
        return Response(nonce, list(found), copy=list(chain(*_share(found, protocol.MAX_COPIED).values())))


async def _list_established(ips: Collection[bytes]) -> dict[bytes, list[Binding]]:
    """Return each IP's open connections, TCP first, up to the limit of a response."""
    tcp: dict[bytes, list[Binding]] = {ip: [] for ip in ips}
    udp: dict[bytes, list[Binding]] = {ip: [] for ip in ips}
    async for binding in bindings.export(tcp):
        if binding.status & bindings.SEEN_REPLY and bindings.is_open(binding):
            if binding.protocol == socket.IPPROTO_TCP:
                tcp[binding.egress_ip].append(binding)
            elif binding.protocol == socket.IPPROTO_UDP:
                udp[binding.egress_ip].append(binding)
    # If this Node is cut off and returns, its entries will have missed a part of each stream.
    async for batch in bindings.batches(list(chain(*tcp.values()))):
        bindings.make_liberal(batch)
    return {ip: list(islice(chain(tcp[ip], udp[ip]), protocol.MAX_COPIED)) for ip in ips}


def _share(connections: Mapping[bytes, list[Binding]], limit: int) -> dict[bytes, list[Binding]]:
    """Shorten the longest lists to ``limit`` connections in total, so that no Egress displaces another."""
    shares: dict[bytes, list[Binding]] = {}
    for ip in sorted(connections, key=lambda ip: len(connections[ip])):
        shares[ip] = connections[ip][: limit // (len(connections) - len(shares))]
        limit -= len(shares[ip])
    return shares


def _by_ip(response: Response, requested: Collection[IPAddress]) -> dict[bytes, list[Binding]]:
    """Return the copied connections of each requested IP that the response covers."""
    ips = {ip.packed for ip in requested}.intersection(response.ips)
    connections: dict[bytes, list[Binding]] = {ip: [] for ip in ips}
    for binding in response.copy:
        if binding.egress_ip in ips:
            connections[binding.egress_ip].append(binding)
    return connections


class Standby:
    """Fetches the connections of the IPs for which this Node is the standby, and restores them."""

    def __init__(self, node: NodeConfig, transport: protocol.Transport, copies: Copies) -> None:
        self._node = node
        self._transport = transport
        self._copies = copies
        self._sources: Mapping[str, Collection[IPAddress]] = {}
        self._queue = WorkQueue(
            self.fetch,
            name="egress-standby",
            expected=(HandoverError,),
            workers=16,  # a stalled owner occupies one
            patience=lambda: Backoff(protocol.COPY_INTERVAL, 10.0),
            resync=protocol.COPY_INTERVAL,
            log_level=logging.INFO,
        )

    def set_sources(self, sources: Mapping[str, Collection[IPAddress]]) -> None:
        """Set the IPs to copy, by owner, and delete the copies of all others."""
        previous, self._sources = self._sources, sources
        self._copies.retain({ip.packed for ip in chain(*sources.values())})
        for owner in previous.keys() - sources.keys():
            self._queue.discard(owner)
        for owner, ips in sources.items():
            if ips != previous.get(owner):
                self._queue.add(owner)

    async def run(self) -> None:
        """Keep the copies current until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._copies.run())
            tasks.create_task(self._queue.run())

    async def fetch(self, owner: str) -> None:
        """Replace the copies of an owner's IPs. Raises HandoverError."""
        if owner not in self._sources:
            self._queue.discard(owner)
            return
        response = await protocol.call(self._transport, owner, Step.COPY, self._sources[owner])
        connections = _by_ip(response, self._sources.get(owner, ()))
        for ip, share in _share(connections, protocol.MAX_HELD // max(1, len(self._sources))).items():
            self._copies.put(ip, share)

    def give_back(self, owner: str, request: Request) -> Response:
        """List the copies of the requested IPs that were taken from ``owner``."""
        ips = {ip.packed for ip in self._sources.get(owner, ())}.intersection(request.ips)
        shares = _share({ip: self._copies.get(ip) for ip in ips}, protocol.MAX_COPIED)
        return Response(request.nonce, list(ips), copy=list(chain(*shares.values())))

    async def recover(self, standby: str, ips: Collection[IPAddress]) -> None:
        """Fetch a standby's copies of this Node's own IPs, for ``restore``. Errors are only logged."""
        try:
            async with asyncio.timeout(RECOVERY_TIMEOUT):
                response = await protocol.call(self._transport, standby, Step.RECOVER, ips)
        except (HandoverError, TimeoutError) as error:
            logger.warning("Failed to recover Egress connections from Node %s: %r", standby, error)
            return
        for ip, connections in _by_ip(response, ips).items():
            self._copies.put(ip, connections)

    async def restore(self, ips: Collection[IPAddress], nodes: Sequence[NodeFacts]) -> None:
        """Create conntrack entries from these IPs' copies. Errors are only logged: the IPs must move."""
        if not (copied := [binding for ip in ips for binding in self._copies.take(ip.packed)]):
            return
        scope, restored = await asyncio.to_thread(Scope, nodes), 0
        try:
            async for batch in bindings.batches(copied):
                accepted = list(filter(scope.allows, batch))
                restored += len(accepted) - len(install(self._node, accepted, scope))
        except OSError as error:
            logger.warning("Failed to restore Egress connections: %s", error)
        logger.info("Restored %d of %d connections of %s", restored, len(copied), ", ".join(map(str, ips)))
