"""Query the names in FQDN rules, so that their addresses do not depend on Pods' own queries.

Exact names are queried immediately, and every cached name again when its first address expires. The server is
dnsServerOverride, else the cluster DNS Service (KUBE_DNS_SERVICE_HOST and _PORT), else the host's resolver,
which reports no TTLs, so 10 minutes is assumed.
"""

from __future__ import annotations

import asyncio
import ipaddress
import operator
import os
import secrets
import socket
from collections.abc import Callable

from agent.core.policies.fqdn_cache import FQDNCache
from agent.core.policies.namespace_names import NamespaceNames
from agent.net import dns
from runtime import log
from runtime.backoff import Backoff
from runtime.loopclock import loop_time
from runtime.timeouts import wait_for

logger = log.get(__name__)

WORKERS = 4
TIMEOUT = 10.0  # seconds for both families of a name
REPEAT = 2.0  # seconds before a UDP query is retransmitted
SHORTEST = 1.0  # minimum seconds between rounds, regardless of TTLs
DEFAULT_TTL = 600

Server = tuple[str, int]


def server(override: str) -> Server | None:
    """Return the DNS server, or None for the host's resolver. ``override`` is HOST or HOST:PORT."""
    if override:
        host, colon, port = override.rpartition(":")
        if colon and port.isdigit() and (":" not in host or host.startswith("[")):
            return host.strip("[]"), int(port)
        return override.strip("[]"), 53
    host, port = os.environ.get("KUBE_DNS_SERVICE_HOST", ""), os.environ.get("KUBE_DNS_SERVICE_PORT", "")
    return (host, int(port)) if host and port.isdigit() else None


class Resolver:
    """Refreshes expired names and passes responses to ``learn``. Start ``run`` under a supervisor."""

    def __init__(
        self,
        names: FQDNCache | NamespaceNames,
        learn: Callable[[dns.Answer], None],
        address: Server | None,
        families: frozenset[int],
    ) -> None:
        self._names = names
        self._learn = learn
        self._server = address
        self._kinds = tuple(kind for kind, version in ((dns.A, 4), (dns.AAAA, 6)) if version in families)
        self._lacking = {4, 6} - families
        self._later: dict[str, tuple[float, Backoff]] = {}  # retry state of failed names

    async def run(self) -> None:
        while True:
            due, began = self._due(), loop_time()
            for start in range(0, len(due), WORKERS):
                await asyncio.gather(*map(self._ask, due[start : start + WORKERS]))
                if loop_time() - began > SHORTEST:
                    break  # the server is slow, and other names may be more urgent by now
            await asyncio.sleep(SHORTEST)

    def _due(self) -> list[str]:
        """Return the names to query, ordering exact names first and previously failed ones last."""
        now, found = loop_time(), []
        known = {name: (exact, end) for name, exact, end in self._names.ends()}
        for name in self._later.keys() - known.keys():
            del self._later[name]
        for name, (exact, end) in known.items():
            later = self._later[name][0] if name in self._later else 0.0
            if max(end, later) <= now:
                found.append((not exact, later, name))
        return [name for _, _, name in sorted(found, key=operator.itemgetter(0, 1))]

    async def _ask(self, name: str) -> None:
        try:
            async with asyncio.timeout(TIMEOUT):
                found = 0
                for kind in self._kinds:
                    answer = await self._resolve(name, kind)
                    self._learn(answer)
                    found += len(answer.addresses)
            # Pods also query the other IP family. Expire those addresses, or the name would always be due.
            for version in self._lacking:
                self._learn(dns.Answer(0, name, version, {}))
            if found:
                self._later.pop(name, None)
                return
            problem: object = "it has no addresses"
        except (OSError, TimeoutError, ValueError) as error:  # ValueError: an invalid name
            problem = error or "no answer"
        _, backoff = self._later.get(name, (0.0, Backoff(initial=5.0, maximum=300.0)))
        delay = backoff.next()
        self._later[name] = (loop_time() + delay, backoff)
        logger.log(log.V(2), "Failed to resolve %s, retrying in %.0f s: %s", name, delay, problem)

    async def _resolve(self, name: str, kind: int) -> dns.Answer:
        if self._server is None:
            family = socket.AF_INET if kind == dns.A else socket.AF_INET6
            return await _resolve_on_host(name, family)
        number = secrets.randbelow(1 << 16)
        question = dns.question(number, name, kind)
        answer = dns.read(await _by_udp(self._server, question))
        if answer.cut:
            answer = dns.read(await _by_tcp(self._server, question))
        if answer.number != number or answer.name != name:
            raise dns.NotDNS("the answer is to another question")
        return answer


async def _resolve_on_host(name: str, family: int) -> dns.Answer:
    try:
        found = await asyncio.get_running_loop().getaddrinfo(
            name, None, family=family, type=socket.SOCK_DGRAM
        )
    except socket.gaierror as error:
        if error.errno not in (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME)):
            raise
        found = []
    addresses = {ipaddress.ip_address(str(entry[4][0])): DEFAULT_TTL for entry in found}
    return dns.Answer(0, name, 4 if family == socket.AF_INET else 6, addresses)


class _Exchange(asyncio.DatagramProtocol):
    def __init__(self, question: bytes) -> None:
        self._question = question
        self.answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, address: object) -> None:
        if data[:2] == self._question[:2] and not self.answer.done():
            self.answer.set_result(data)

    def error_received(self, error: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(error)


async def _by_udp(address: Server, question: bytes) -> bytes:
    transport, exchange = await asyncio.get_running_loop().create_datagram_endpoint(
        lambda: _Exchange(question), remote_addr=address
    )
    try:
        while True:
            transport.sendto(question)
            try:
                return await wait_for(asyncio.shield(exchange.answer), REPEAT)
            except TimeoutError:
                continue
    finally:
        transport.close()
        exchange.answer.cancel()


async def _by_tcp(address: Server, question: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(*address)
    try:
        writer.write(len(question).to_bytes(2, "big") + question)
        length = int.from_bytes(await reader.readexactly(2), "big")
        return await reader.readexactly(length)
    except asyncio.IncompleteReadError as error:
        raise dns.NotDNS("the server hung up") from error
    finally:
        writer.close()
