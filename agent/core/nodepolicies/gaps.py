"""Report each time in which the Node's table was missing, and end the denied connections that began in it.

The table accepts established connections, so those would stay open. Neither conntrack nor a socket records
when a connection began. The agent therefore remembers the sockets that existed when the rules last changed.
It leaves those open, because a rule applies only to new connections.

TCP is judged by its sockets: without the table, conntrack may be off, and later guess the wrong direction.
For other protocols the conntrack entries are deleted, so that the next packet is checked as a new one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import aclosing

from agent.core.conntrack.entries import ANSWERED, HOST_ZONE, Entry
from agent.core.conntrack.kernel import KernelTable
from agent.core.conntrack.verdicts import RuleChain, Traffic
from agent.core.nodepolicies.idle import rule_chains
from agent.core.nodepolicies.ruleset import ESTABLISHED
from agent.host import tcp_sockets
from agent.host.localaddresses import Role, local_addresses
from agent.host.nft import NftError, Table
from agent.host.tcp_sockets import Connection
from agent.net.model import Direction, PolicyRule
from agent.net.packet import address
from agent.net.protocols import PROTO_ICMP, PROTO_ICMPV6, PROTO_TCP, PROTO_UDP
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Finding, Incident, Severity
from runtime.pace import Pace
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

FLUSH = Finding(
    "node-policy-gap",
    "Another program has deleted or changed the nftables rules of the policies for this Node. Denied packets "
    "could pass until the agent restored them.",
    "Make the firewall delete only its own tables, or set protectNFTables: true in antrea-agent.conf.",
    Severity.WARNING,
)
BOOT = Finding(
    "node-policy-gap",
    "The policies for this Node were not enforced between its boot and the agent's start.",
    "Install the systemd unit antrea-node-policies; see docs/tasks/node-policies.md.",
    Severity.WARNING,
)


async def is_enforcing(table: Table) -> bool:
    """Return whether the table or its protected copy has rules. Raises OSError."""
    try:
        return await table.contains(ESTABLISHED)
    except NftError:  # a table that cannot be listed must still be replaced
        return False


class Gaps:
    """The writers of the table report to this class. ``loop`` ends the connections."""

    def __init__(self) -> None:
        self.exempt: Mapping[
            str, Collection[int]
        ] = {}  # destination ports that bypass the rules, by protocol
        self.incident = Incident()
        self._table = KernelTable()
        self._rules: Sequence[PolicyRule] | None = None  # None until they are known
        self._older: set[bytes] = set()  # cookies of the sockets from before the last change of the rules
        self._suspects: set[bytes] = set()  # cookies of the sockets that are still to be judged
        self._scan_is_due = False
        self.loop = ReconcileLoop(
            "node-policy-connections",
            self._end_denied,
            expected=(OSError,),
            backoff=Backoff(1, 60),
            at_start=False,
            remedy="Connections that began while this Node's policies were missing are still open. Restart "
            "the programs that have them, or use the annotation policy.antrea.io/open-connections: end.",
        )

    async def sockets(self) -> set[bytes]:
        """Return the cookies of the host's TCP connections. Logs a failure."""
        try:
            return await asyncio.to_thread(lambda: {each.cookie for each in tcp_sockets.connections()})
        except OSError as error:
            logger.warning("Failed to list the Node's TCP connections: %s", error)
            return set()

    def note_changed(self, before: set[bytes]) -> None:
        """Record a change of the rules without a gap. ``before`` has the `sockets` from just before it."""
        self._older = before - self._suspects

    async def note_restored(self, cause: Finding | None) -> None:
        """Record that the table is back. ``cause`` is None if it is unknown whether it was missing."""
        if cause:
            logger.warning("%s %s", cause.cause, cause.remedy)
            self.incident.report(cause)
        found = await self.sockets()
        self._suspects |= found - self._older
        self._scan_is_due = True
        self.loop.trigger_now()

    def note_enforced(self, rules: Sequence[PolicyRule]) -> None:
        self._rules = rules
        if self._suspects or self._scan_is_due:
            self.loop.trigger()

    async def _end_denied(self) -> None:
        if self._rules is None:
            return
        suspects, self._scan_is_due = set(self._suspects), False
        try:
            if self._rules:
                judge = await asyncio.to_thread(_Judge, self._rules, self.exempt)
                await self._delete_entries(judge)
                if entries := await asyncio.to_thread(self._abort, judge, suspects):
                    logger.warning("Reset %d connection(s) that the Node's policies deny", len(entries))
                    await self._table.delete(entries)
        except BaseException:
            self._scan_is_due = True
            raise
        self._suspects -= suspects

    async def _delete_entries(self, judge: _Judge) -> None:
        pace = Pace()
        async with aclosing(self._table.scan()) as batches:
            async for entries in batches:
                if denied := [each for each in entries if _is_flow(each) and judge.denies(each)]:
                    await self._table.delete(denied)
                if pace.due():
                    await pace.yield_to_loop()

    def _abort(self, judge: _Judge, suspects: Collection[bytes]) -> list[Entry]:
        """Abort the denied connections among the suspects, and return their conntrack entries. Blocks."""
        aborted = []
        for connection in tcp_sockets.connections():
            if connection.cookie in suspects:
                readings = list(self._readings(connection))
                if any(map(judge.denies, readings)):
                    tcp_sockets.abort(connection)
                    aborted.append(readings[0])
        return aborted

    def _readings(self, connection: Connection) -> Iterator[Entry]:
        """Yield an entry for each direction in which the connection may have been opened."""
        local, remote = (connection.local, connection.local_port), (connection.remote, connection.remote_port)
        incoming = Entry(HOST_ZONE, PROTO_TCP, *remote, *local, *local, connection.remote)
        outgoing = Entry(HOST_ZONE, PROTO_TCP, *local, *remote, *remote, connection.local)
        tracked = self._table.find(incoming, HOST_ZONE)  # which knows of NAT
        is_incoming = tracked is not None and (tracked.source, tracked.source_port) != local
        if connection.has_listener or is_incoming:
            yield tracked if tracked and is_incoming else incoming
        if not connection.has_listener:
            yield tracked if tracked and not is_incoming else outgoing


def _is_flow(entry: Entry) -> bool:
    return entry.zone == HOST_ZONE and entry.protocol != PROTO_TCP and bool(entry.status & ANSWERED)


class _Judge:
    """Evaluates the rules for a connection as if it were new. The constructor blocks, and raises OSError."""

    def __init__(self, rules: Sequence[PolicyRule], exempt: Mapping[str, Collection[int]]) -> None:
        self._chains: Mapping[Direction, RuleChain] = rule_chains(rules)
        self._exempt = {PROTO_TCP: exempt.get("tcp", ()), PROTO_UDP: exempt.get("udp", ())}
        self._own = {each.ip.packed for each in local_addresses(Role.ANY)}

    def denies(self, entry: Entry) -> bool:
        outgoing = entry.source in self._own
        if outgoing == (entry.responder in self._own):  # loopback or forwarded
            return False
        peer = address(entry.responder if outgoing else entry.source)[0]
        if peer.is_loopback or entry.responder_port in self._exempt.get(entry.protocol, ()):
            return False
        port = entry.port if entry.protocol in (PROTO_ICMP, PROTO_ICMPV6) else entry.responder_port
        traffic = Traffic(peer, entry.protocol, entry.source_port, port)
        chain = self._chains[Direction.EGRESS if outgoing else Direction.INGRESS]
        return chain.denies(traffic, any_policy=True)
