"""Measure the MTU of the paths to a sample of Nodes with ICMP echo requests, for ``antctl status``."""

from __future__ import annotations

import asyncio
import fcntl
import socket
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.nodes.podmtu import is_limited
from agent.core.probing.icmp import EchoSocket
from agent.core.probing.mtu import MTUMeter
from agent.core.probing.peers import peer_addresses, sample
from agent.core.providers import PathMTUProvider
from agent.net.model import IPAddress, PodInterface
from apis.antrea.health import PATH_MTU
from apis.antrea.pathmtu import NodePath, Report
from runtime import version
from runtime.health import Finding
from runtime.tasks import Supervisor
from runtime.text import abbreviate
from runtime.workqueue import ReconcileLoop

INTERVAL = 60.0  # seconds
SETTLE = 2.0  # seconds for the routes and keys of a new Node

_SIOCGIFMTU = 0x8921
_IFREQ = struct.Struct("16si20x")


class PathMTU(Feature, PathMTUProvider):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._meter = MTUMeter("path-mtu", agent.node.mtu, INTERVAL, self._send)
        self._sockets: dict[int, EchoSocket] = {}
        self._limited: dict[PodInterface, bool] = {}  # whether routes make up for a larger interface MTU
        self._oversized: tuple[str, ...] = ()

    def start(self, supervisor: Supervisor) -> None:
        if self.agent.node.traffic_mode.chained:
            return
        peers = ReconcileLoop("path-mtu-peers", self._choose_peers, debounce=SETTLE)
        pods = ReconcileLoop("pod-mtu", self._check_pods, expected=(OSError,), resync=INTERVAL, cooldown=1)
        self.agent.nodes.on_change(peers.trigger)
        self.agent.interfaces.subscribe(lambda _: pods.trigger())
        supervisor.start("path-mtu-peers", peers.run)
        supervisor.start("pod-mtu", pods.run)
        supervisor.start("path-mtu", self._measure)

    def mtu_report(self) -> Report:
        if self.agent.node.traffic_mode.chained:
            return Report(version.FULL)
        paths = tuple(NodePath(name, ip.version, mtu) for (name, ip), mtu in self._meter.results.items())
        return Report(version.FULL, self.agent.node.mtu, paths, self._oversized)

    def findings(self) -> Iterator[Finding]:
        pod_mtu = self.agent.node.mtu
        remedy = "Run antctl status for the defaultMTU that suits all paths."
        if narrow := sorted(
            {name for (name, _), mtu in self._meter.results.items() if mtu and mtu < pod_mtu}
        ):
            cause = f"The Pod MTU is {pod_mtu}, but packets of that size to {abbreviate(narrow)} are lost."
            yield Finding(PATH_MTU, cause, remedy, nodes=tuple(narrow))
        if self._oversized:
            cause = (
                f"The Pod MTU is {pod_mtu}, but these Pods have a larger one: {abbreviate(self._oversized)}."
            )
            yield Finding(PATH_MTU, cause, "Recreate the Pods.")

    async def _choose_peers(self) -> None:
        own, nodes = self.agent.node, dict(self.agent.nodes.known or {})
        names = await sample(own.name, (name for name, node in nodes.items() if node.pod_cidrs))
        self._meter.set_targets(list(peer_addresses(own, (nodes[name] for name in names))))

    async def _check_pods(self) -> None:
        agent, mtu = self.agent, self.agent.node.mtu
        larger = await asyncio.to_thread(_with_larger_mtu, list(agent.interfaces), mtu)
        for pod in larger - self._limited.keys():
            self._limited[pod] = await is_limited(agent.switch.bridge, agent.host, pod, mtu)
        self._limited = {pod: self._limited[pod] for pod in larger}
        self._oversized = tuple(sorted({"/".join(pod.key) for pod in larger if not self._limited[pod]}))

    async def _measure(self) -> None:
        try:
            await self._meter.queue.run()
        finally:
            while self._sockets:
                _, sock = self._sockets.popitem()
                asyncio.get_running_loop().remove_reader(sock.fileno())
                sock.close()

    def _send(self, target: tuple[str, IPAddress], size: int, nonce: bytes) -> None:
        _, ip = target
        if (sock := self._sockets.get(ip.version)) is None:
            sock = self._sockets[ip.version] = EchoSocket(ip.version, timestamps=False)
            asyncio.get_running_loop().add_reader(sock.fileno(), self._receive, sock)
        with suppress(OSError):  # without a route, or if a policy denies it, the probe counts as lost
            sock.send(str(ip), sock.request(0, nonce, size))

    def _receive(self, sock: EchoSocket) -> None:
        for reply in sock.replies():
            self._meter.receive(reply.nonce)


def _with_larger_mtu(pods: Iterable[PodInterface], mtu: int) -> set[PodInterface]:
    """Return the Pods whose veth pair has a larger MTU. Blocks."""
    larger = set()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for pod in pods:
            with suppress(OSError):  # the Pod has just been deleted
                _, found = _IFREQ.unpack(fcntl.ioctl(sock, _SIOCGIFMTU, _IFREQ.pack(pod.name.encode(), 0)))
                if found > mtu:
                    larger.add(pod)
    return larger
