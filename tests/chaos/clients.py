"""Clients that outlive changes, for the chaos run and the convergence test.

A node stores choices for a client: a conntrack entry, a session's endpoint, the addresses of a name. A probe
that opens a new connection never meets an outdated one. So each old client has a new one as its control, and
both must get the result that is valid for the current objects.
"""

from __future__ import annotations

import asyncio
import itertools
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial

from agent.net import dns
from client.rest import RestClient
from lab.apply import Applier
from lab.handle import Lab
from lab.nodes import netns
from lab.pods import namespace, pod
from runtime.timeouts import wait_for
from tests.chaos import hosts, stages
from tests.chaos.stages import NAMESPACE, Stage
from tests.chaos.traffic import DATAGRAM_INTERVAL, TIMEOUT, connect, open_datagrams, serve_dns
from tests.support.multicast import Host, drain
from tests.support.patience import stretched
from tests.support.ports import fresh_port
from tests.support.waiting import eventually

FEATURES = frozenset({"proxy", "proxyAll", "Egress", "AntreaPolicy"})
NO_RESPONSE, REFUSED, SERVED = "no response", "refused", "served"
TTL = 7 * 86_400  # outlasts a run and its clock jumps
_CONNTRACK = "ovs-appctl --timeout=10 dpctl/dump-conntrack; cat /proc/net/nf_conntrack"
Address = tuple[str, int]


@dataclass(frozen=True)
class Result:
    """The responses to an old client and to its control."""

    client: str
    old: str
    new: str
    valid: str | None  # None if the feature is off; the two clients must still agree
    port: int = 0  # the old client's source port, if that is fixed

    @property
    def is_valid(self) -> bool:
        return self.old == self.new and self.valid in (None, self.new)

    def __str__(self) -> str:
        expected = "" if self.valid is None else f"; expected {self.valid}"
        return f"{self.client}: the old client got {self.old}, and a new one {self.new}{expected}"


class Clients:
    """Runs a client Pod on each of ``nodes``. The last one has the Egress IP and serves the NodePort."""

    def __init__(self, lab: Lab, client: RestClient, nodes: Sequence[str], endpoints: Sequence[str]) -> None:
        """``endpoints`` are the nodes of the two Pods behind the Services."""
        self.stage = Stage.ABSENT
        self.features: Collection[str] = FEATURES  # those that the nodes' agents have enabled
        self._lab, self._client, self._applier = lab, client, Applier(client, NAMESPACE)
        self._nodes, self._endpoints = nodes, endpoints
        self._egress_ip = f"{self._node_ip(nodes[-1]).rpartition('.')[0]}.150"
        self._sockets: dict[tuple[Host, Address], socket.socket] = {}
        self._cached: dict[Host, str] = {}  # the address in each Pod's first DNS response
        self._queries = itertools.cycle(range(1, 1 + len(stages.ROTATING)))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serve DNS, and send from the fixed ports of the Pods that exist."""
        addresses = (stages.SERVER, stages.CACHED, *stages.ROTATING, stages.UNNAMED)
        commands = "".join(f"address add {each} dev lo\n" for each in addresses)
        await netns.batch(self._lab.directory.control_netns, commands)
        server = Host.outside(self._lab)._replace(ip=stages.SERVER)
        jobs = asyncio.gather(serve_dns(server, (stages.CACHED, *stages.ROTATING), TTL), self._keep_sending())
        try:
            yield
        finally:
            jobs.cancel()
            with suppress(asyncio.CancelledError):
                await jobs
            for sock in self._sockets.values():
                sock.close()

    async def create(self, timeout: float = 0) -> bool:
        """Create the missing objects that all stages have. Raises LabError until the Pods are ready."""
        pods = [pod(f"{NAMESPACE}/on-{node}", {"longLived": "client"}, (), node) for node in self._nodes]
        for name, node in zip(stages.ENDPOINTS, self._endpoints, strict=True):
            labels = {"longLived": "endpoint", "color": name}
            pods.append(pod(f"{NAMESPACE}/{name}", labels, (("TCP", 80), ("UDP", 80)), node))
        permanent = stages.permanent(self._nodes[-1], self._egress_ip)
        for each in (namespace(NAMESPACE), *permanent, stages.policy(), *pods):
            await self._applier.apply(each)
        keys = [f"{NAMESPACE}/{each['metadata']['name']}" for each in pods]
        await self._lab.wait_pods_ready(self._client, keys, timeout)
        return True

    async def enter(self, stage: Stage) -> bool:
        """Apply the stage's Services and Egress, and return True."""
        self.stage = stage
        for each in (*stages.services(stage), stages.egress(stage, self._egress_ip)):
            await (self._applier.delete if stage is Stage.ABSENT else self._applier.apply)(each)
        return True

    async def delete_learning_objects(self) -> None:
        """Delete the Services and the policy, for which traffic adds flows."""
        for each in (*stages.services(self.stage), stages.policy()):
            await self._applier.delete(each)
        self._cached.clear()

    def pod_ips(self) -> set[str]:
        names = {*stages.ENDPOINTS, *(f"on-{node}" for node in self._nodes)}
        found = (hosts.of_pods(self._lab, node) for node in {*self._nodes, *self._endpoints})
        return {host.ip for pods in found for name, host in pods.items() if name in names}

    async def violations(self, timeout: float) -> list[str]:
        """Wait until all results are valid at once. Otherwise, describe the others after ``timeout``.

        A reported client loses its socket or its cached address, so that it is not reported for ever.
        """
        invalid: list[Result] = []
        # Silence costs the whole wait, so the first waits are short.
        waits = (min(TIMEOUT, stretched(0.25) * 1.5**attempt) for attempt in itertools.count())

        async def are_valid() -> bool:
            wait = next(waits)
            results = await asyncio.gather(*(probe(wait) for probe in self._probes()))
            invalid[:] = [each for each in results if not each.is_valid]
            return not invalid

        with suppress(AssertionError):
            await eventually(are_valid, timeout=timeout)
        messages = [f"stage {self.stage}, {each}{await self._conntrack(each.port)}" for each in invalid]
        for key, sock in list(self._sockets.items()):
            if any(each.port == sock.getsockname()[1] for each in invalid):
                self._sockets.pop(key).close()
        if any(each.valid == SERVED for each in invalid):
            self._cached.clear()
        return messages

    def _node_ip(self, node: str) -> str:
        return hosts.of_node(self._lab, node).underlay[0]

    def _pod(self, node: str) -> Host:
        return hosts.of_pods(self._lab, node).get(f"on-{node}", hosts.ABSENT)

    def _endpoint(self, feature: str) -> str | None:
        if feature not in self.features:
            return None
        return f"{NAMESPACE}/{self.stage.endpoint}" if self.stage.endpoint else NO_RESPONSE

    def _flows(self) -> list[tuple[str, Host, Address, str | None]]:
        """Return the name, source, destination and valid response of each UDP client."""
        node_port = (self._node_ip(self._nodes[-1]), stages.NODE_PORT)
        flows = [("UDP to a NodePort", Host.outside(self._lab), node_port, self._endpoint("proxyAll"))]
        for node in self._nodes:
            source = self._pod(node)
            address = self._egress_ip if self.stage.has_egress_ip else self._node_ip(node)
            seen_as = address if "Egress" in self.features else None
            flows += [
                (f"UDP from {node} to a ClusterIP", source, (stages.CLUSTER_IP, 80), self._endpoint("proxy")),
                (f"UDP from {node} to the outside", source, (stages.SERVER, 80), seen_as),
            ]
        return flows

    def _probes(self) -> list[Callable[[float], Awaitable[Result]]]:
        probes = [partial(self._probe_flow, *flow) for flow in self._flows()]
        probes += [partial(self._probe_affinity, node) for node in self._nodes]
        if "AntreaPolicy" in self.features:
            probes += [partial(self._probe_name, node) for node in self._nodes]
        else:
            self._cached.clear()  # the agent forgets the names together with the rule
        return [*probes]

    def _socket(self, source: Host, destination: Address) -> socket.socket:
        """Return the old client's socket. Raises OSError while its Pod has no network."""
        if (source, destination) not in self._sockets:
            self._sockets[source, destination] = open_datagrams(source, destination, fresh_port())
        return self._sockets[source, destination]

    async def _keep_sending(self) -> None:
        """Keep the conntrack entries alive. A client ends only with its sandbox or its NodePort's address."""
        while True:
            current = [(source, destination) for _, source, destination, _ in self._flows()]
            for key in current:
                with suppress(OSError):
                    self._socket(*key).send(b"?")
            for key in self._sockets.keys() - current:
                self._sockets.pop(key).close()
            await asyncio.sleep(DATAGRAM_INTERVAL)

    async def _probe_flow(
        self, name: str, source: Host, destination: Address, valid: str | None, wait: float
    ) -> Result:
        try:
            # The copy stays open if the Pod disappears meanwhile.
            with self._socket(source, destination).dup() as old, open_datagrams(source, destination) as new:
                responses = await asyncio.gather(_request_udp(old, wait), _request_udp(new, wait))
                return Result(name, *responses, valid, old.getsockname()[1])
        except OSError as error:
            return Result(name, repr(error), "was not tried", valid)

    async def _probe_affinity(self, node: str, wait: float) -> Result:
        """The control is a Service without affinity, because a Pod has only one address."""
        requests = (_request_tcp(self._pod(node), ip, wait) for ip in (stages.AFFINITY_IP, stages.CLUSTER_IP))
        old, new = (NO_RESPONSE if each == REFUSED else each for each in await asyncio.gather(*requests))
        return Result(f"session affinity from {node}", old, new, self._endpoint("proxy"))

    async def _probe_name(self, node: str, wait: float) -> Result:
        """Connect to the address of the Pod's first DNS response, and to that of a new response."""
        name, source = f"cached DNS response on {node}", self._pod(node)

        async def request(ip: str) -> str:
            response = await _request_tcp(source, ip, wait)
            return response if response in (NO_RESPONSE, REFUSED) else SERVED

        # A response counts only once the rule is enforced, and success means nothing without the rule.
        if (unnamed := await request(stages.UNNAMED)) != REFUSED:
            return Result(f"{name}, to an address without a name", unnamed, unnamed, REFUSED)
        try:
            if source not in self._cached:
                self._cached[source] = await _resolve(source, 0, wait)
            new = await request(await _resolve(source, next(self._queries), wait))
        except OSError as error:
            return Result(name, "was not tried", f"{error!r} from DNS", SERVED)
        return Result(name, await request(self._cached[source]), new, SERVED)

    async def _conntrack(self, port: int) -> str:
        """Return a line for each entry of a source port, in Open vSwitch and in the hosts."""
        text = ""
        for node in self._nodes if port else ():
            dump = await asyncio.to_thread(self._lab.run_on_node, node, ["sh", "-c", _CONNTRACK], check=False)
            lines = (" ".join(line.split()) for line in dump.stdout.splitlines() if f"sport={port}" in line)
            text += "".join(f"\n    {node}: {line}" for line in lines)
        return text


async def _request_udp(sock: socket.socket, wait: float) -> str:
    with suppress(OSError):  # an ICMP error for an earlier datagram
        drain(sock)
    with suppress(OSError):
        drain(sock)
        sock.send(b"?")
        return (await wait_for(asyncio.get_running_loop().sock_recv(sock, 512), wait)).decode().strip()
    return NO_RESPONSE


async def _request_tcp(source: Host, ip: str, wait: float) -> str:
    try:
        async with connect(source, (ip, 80), wait) as (reader, writer):
            writer.write(b"?\n")
            return (await wait_for(reader.readline(), wait)).decode().strip() or NO_RESPONSE
    except OSError as error:
        return REFUSED if isinstance(error, ConnectionRefusedError) else NO_RESPONSE


async def _resolve(source: Host, number: int, wait: float) -> str:
    """Return the address of the name. The query's ID selects it. Raises OSError."""
    with open_datagrams(source, (stages.SERVER, 53)) as sock:
        sock.send(dns.question(number, f"www.{stages.DOMAIN}", 1))
        response = await wait_for(asyncio.get_running_loop().sock_recv(sock, 512), wait)
    return str(next(iter(dns.read(response).addresses)))
