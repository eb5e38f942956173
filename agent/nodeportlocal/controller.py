"""Keeps ports, rules and annotations in step with Services and pods.

The annotations are the only memory: an agent that starts gives each pod the ports that stand there, before it
gives any to others, so connections go on and load balancers need not be told. Rules come before annotations,
and ports are let go after their rules.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Callable, Collection, Mapping
from typing import Protocol

from agent.model import IPAddress
from agent.nodeportlocal.annotation import Entry
from agent.nodeportlocal.announcer import Announcer, Entries, Followed
from agent.nodeportlocal.objects import Pod, Service
from agent.nodeportlocal.ports import Ports
from agent.nodeportlocal.rules import chains
from agent.nodeportlocal.selection import Endpoint, by_pod, endpoints
from agent.nodes.objects import NodeFacts
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

RESYNC = 60.0  # seconds between looks at the rules while they are to stay as they are
RETRY = 10.0  # and at ports that other programs have, while a pod lacks one


class Nodes(Protocol):
    """``agent.nodes.controller.NodeController`` is one."""

    @property
    def known(self) -> Mapping[str, NodeFacts] | None: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class Rules(Protocol):
    """``agent.nodes.nft.Table`` is one."""

    async def replace(self, chains: str) -> None: ...


class NodePortLocal:
    """``run`` it."""

    def __init__(
        self,
        node: str,
        numbers: range,
        services: Followed[Service],
        pods: Followed[Pod],
        nodes: Nodes,
        rules: Rules,
        announcer: Announcer,
    ) -> None:
        """``numbers``: the ports that may be given out."""
        self._node = node
        self._numbers = numbers
        self._services = services
        self._pods = pods
        self._nodes = nodes
        self._rules = rules
        self._announcer = announcer
        self._ports = Ports(numbers)
        self._remembered = False  # what an earlier agent has written into the pods has been read
        self._lacking: frozenset[Endpoint] = frozenset()
        self._told = ""  # what the rules are, unless somebody else has changed them
        self._told_at = 0.0
        self._wake = asyncio.Event()
        services.on_change(self._wake.set)
        nodes.on_change(self._wake.set)
        pods.on_change(self._pods_changed)

    def _pods_changed(self) -> None:
        """While no Service asks for ports, nothing follows from a pod."""
        if self._services.objects or not self._remembered:
            self._wake.set()

    def wake(self) -> None:
        """Somebody else may have changed the rules."""
        self._told = ""
        self._wake.set()

    async def run(self) -> None:
        """Never returns; cancel it. The rules stay."""
        backoff = Backoff(initial=0.2, maximum=30.0)
        try:
            while True:
                self._wake.clear()
                try:
                    await self.reconcile()
                    backoff.reset()
                    delay = RETRY if self._lacking else RESYNC
                except Exception as error:
                    delay = backoff.next()
                    logger.warning("NodePortLocal: %s. Trying again in %.1f s", error, delay)
                try:
                    async with asyncio.timeout(delay):
                        await self._wake.wait()
                except TimeoutError:
                    self._told = ""
        finally:
            self._ports.close()

    async def reconcile(self) -> None:
        """Raises what setting the rules raises; the pods then say what they said before."""
        addresses = self._addresses()
        if not (self._services.synced and self._pods.synced and addresses):
            return
        pods = dict(self._pods.objects)  # they may be others once the rules are there
        found = endpoints(pods.values(), self._services.objects.values())
        wanted = {endpoint: number for endpoint, number in found.items() if endpoint.ip.version in addresses}
        needing = [endpoint for endpoint, number in wanted.items() if not number]
        if not self._remembered:
            self._remember(needing)
            self._remembered = True
        self._give(needing)
        given = {endpoint: number for endpoint in needing if (number := self._ports.of(endpoint))}
        await self._tell(chains(given))
        released = self._ports.given.keys() - given.keys()
        for endpoint in released:
            self._ports.release(endpoint)
        if released and self._lacking:
            self._wake.set()
        numbers = {endpoint: given.get(endpoint, number) for endpoint, number in wanted.items()}
        said = {pod: entries(theirs, addresses) for pod, theirs in by_pod(numbers).items()}
        self._announcer.want({pods[pod].uid: theirs for pod, theirs in said.items() if theirs})

    async def _tell(self, rules: str) -> None:
        """A look at the rules that are there starts a process: events that change none go without."""
        now = time.monotonic()
        if rules != self._told or now - self._told_at >= RESYNC:
            self._told_at = now
            self._told = rules  # before the first pause: who wakes us meanwhile has the rules looked at again
            try:
                await self._rules.replace(rules)
            except BaseException:
                self._told = ""
                raise

    def _addresses(self) -> dict[int, IPAddress]:
        """Where the node is reached, by version of IP; none while that is not known."""
        facts = (self._nodes.known or {}).get(self._node)
        if facts is None:
            return {}
        return {ip.version: ip for ip in facts.external_ips or facts.node_ips}

    def _remember(self, needing: Collection[Endpoint]) -> None:
        numbers = {
            (pod.key, entry.ip_family, entry.protocol, entry.pod_port): entry.node_port
            for pod in self._pods.objects.values()
            for entry in pod.annotation or ()
        }
        for endpoint in needing:
            number = numbers.get(
                (endpoint.pod, f"IPv{endpoint.ip.version}", endpoint.protocol, endpoint.port)
            )
            if number is not None and not self._ports.claim(endpoint, number):
                where = f"{number}/{endpoint.protocol}"
                logger.warning(
                    "Pod %s cannot keep port %s of this node and gets another", endpoint.pod, where
                )

    def _give(self, needing: Collection[Endpoint]) -> None:
        """A port to each that has none. Where there is none for one, there is none for others like it."""
        lacking: dict[tuple[int, str], list[Endpoint]] = {}
        for endpoint in needing:
            kind = (endpoint.ip.version, endpoint.protocol)
            if self._ports.of(endpoint) is None and (kind in lacking or self._ports.take(endpoint) is None):
                lacking.setdefault(kind, []).append(endpoint)
        before, self._lacking = self._lacking, frozenset(itertools.chain(*lacking.values()))
        if new := sorted({endpoint.pod for endpoint in self._lacking - before}):
            logger.error(
                "No port from %d to %d of this node is free for %s: nodePortLocal.portRange can be larger",
                self._numbers[0],
                self._numbers[-1],
                ", ".join(new[:10]) + (f" and {len(new) - 10} more pods" if len(new) > 10 else ""),
            )


def entries(numbers: Mapping[Endpoint, int], addresses: Mapping[int, IPAddress]) -> Entries:
    """What a pod says of itself; what has no port (0) is left out."""
    found = (
        Entry(number, f"IPv{ip.version}", port, str(addresses[ip.version]), protocol)
        for (_, ip, protocol, port), number in numbers.items()
        if number
    )
    return tuple(sorted(found))
