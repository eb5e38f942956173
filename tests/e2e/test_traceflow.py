"""Traceflow in a cluster: real packets, and what becomes of them by the objects that a user reads."""

from __future__ import annotations

import asyncio
import itertools
import os
import re
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest
import pytest_asyncio

from agent.core.services.objects import PROXY_LABEL
from antctl.connections.question import PATH as REVIEWS
from apis.antrea.traceflows import TAGS
from client.resources import EGRESSES, SERVICES, TRACEFLOWS
from lab import apply, pods
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.probing import Outcome, Probe, Prober
from tests.e2e.egress_lists import sources, sources_by_port
from tests.e2e.policysets import Operation
from tests.e2e.runner import Arena
from tests.support.lab import command
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [
    pytest.mark.lab,
    pytest.mark.xdist_group("dual"),
    pytest.mark.timeout(600),
    pytest.mark.asyncio(loop_scope="module"),
]

API = "crd.antrea.io/v1beta1"
SERVICE_PORT = 8080
GENEVE = 6081
TCP = {"transportHeader": {"tcp": {"dstPort": 80}}}
Document = dict[str, Any]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    """x/a, x/c and y/b are on node-1, x/b and y/a on node-2."""
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            made = Arena(lab, client, prober, [4, 6])
            await made.prepare(lab.directory.nodes())
            yield made


class Tracing:
    _numbers = itertools.count()

    def __init__(self, arena: Arena) -> None:
        self._client = arena.client
        self._arena = arena

    async def begin(self, source: str, destination: str, **spec: Any) -> str:
        """Ends are namespace/pod, service:namespace/name, an address or nothing."""
        name = f"t{next(self._numbers)}"
        body = {"source": _end(source), "destination": _end(destination), "timeout": 60, **spec}
        document = {"apiVersion": API, "kind": "Traceflow", "metadata": {"name": name}, "spec": body}
        await self._client.create(TRACEFLOWS.path(), document)
        return name

    async def end(self, name: str) -> Document:
        """The status once it is over."""

        async def over() -> Document | None:
            found = (await self._client.request("GET", TRACEFLOWS.path(name))).json().get("status") or {}
            return found if found.get("phase") in ("Succeeded", "Failed") else None

        return dict(await eventually(over, f"Traceflow {name} is over", ignoring=API_ERRORS))

    async def has(self, name: str, step: str) -> bool:
        """Whether a node has told of this step."""
        found = (await self._client.request("GET", TRACEFLOWS.path(name))).json().get("status") or {}
        return step in steps(found)

    async def reason(self, source: str, destination: str, **spec: Any) -> str:
        return str((await self.end(await self.begin(source, destination, **spec)))["reason"])

    @asynccontextmanager
    async def traffic(
        self, source: str, target: str, port: int = 80, timeout: float = 0.3, protocol: str = "TCP"
    ) -> AsyncIterator[set[Outcome]]:
        """New connections, one after the other, and what has become of them. The target is a pod or an
        address."""
        known = {pod.key: pod for pod in self._arena.pods}
        address, expected = (known[target].ips[0], target) if target in known else (target, None)
        probe = Probe(source, str(known[source].netns), address, port, protocol, expected)
        found: set[Outcome] = set()
        stop = asyncio.Event()

        async def run() -> None:
            while not stop.is_set():
                found.add((await asyncio.to_thread(self._arena.prober.probe, probe, timeout)).outcome)

        task = asyncio.create_task(run())
        try:
            yield found
        finally:
            stop.set()
            await task  # a cancelled probe would keep sending, and the next live trace would capture it


def _end(text: str) -> Document:
    if "/" not in text:
        return {"ip": text} if text else {}
    namespace, _, name = text.removeprefix("service:").partition("/")
    return {"namespace": namespace, "service" if text.startswith("service:") else "pod": name}


@pytest.fixture
def tracing(arena: Arena) -> Tracing:
    return Tracing(arena)


def steps(status: Document) -> list[str]:
    """Node, component and action of each observation."""
    return [
        f"{result['node']} {step['component']} {step['action']}"
        for result in status.get("results") or ()
        for step in result["observations"]
    ]


async def test_the_ways_of_packets(arena: Arena, tracing: Tracing) -> None:
    """All at once, which is more than there are tags."""
    far = next(pod for pod in arena.pods if pod.key == "x/b")
    there, out = "Delivered to Pod x/b on Node node-2", "Leaves the pod network on Node node-1"
    wanted: list[tuple[str, Document, str]] = [
        ("x/c", {}, "Delivered to Pod x/c on Node node-1"),
        ("x/c", {"ipv6Header": {}}, "Delivered to Pod x/c on Node node-1"),
        ("x/b", {}, there),
        ("x/b", TCP, there),
        ("x/b", {"ipv6Header": {"nextHeader": 6}, **TCP}, there),
        ("x/b", {"ipHeader": {"protocol": 132}}, there),
        *((ip, {}, there) for ip in far.ips),
        *((ip, {}, out) for ip in OUTSIDE.values()),
        ("10.10.1.1", {}, "Delivered to Node node-1 itself"),
        ("x/nobody", {}, 'Node: node-1, error: failed to get the destination Pod: pods "nobody" not found'),
    ]
    wanted += [("x/b", {}, there)] * (len(TAGS) + 1 - len(wanted))
    found = await asyncio.gather(*(tracing.reason("x/a", to, packet=packet) for to, packet, _ in wanted))
    assert found == [ending for _, _, ending in wanted]
    assert steps(await tracing.end(await tracing.begin("x/a", "x/b"))) == [
        "node-1 SpoofGuard Forwarded",
        "node-1 Forwarding Forwarded",
        "node-2 Forwarding Received",
        "node-2 Forwarding Delivered",
    ]


async def test_traceflow_and_explain_show_the_drop_of_tunnel_packets(arena: Arena, tracing: Tracing) -> None:
    def udp(port: int) -> Document:
        return {"transportHeader": {"udp": {"dstPort": port}}}

    async def check(destination: str, port: int, dropped: bool) -> None:
        reason = await tracing.reason("x/a", destination, packet=udp(port))
        assert reason.startswith("Dropped") == (setting in reason) == dropped, (destination, reason)
        end = (
            {"pod": {"namespace": "x", "name": destination[2:]}} if "/" in destination else _end(destination)
        )
        source = {"pod": {"namespace": "x", "name": "a"}}
        spec = {"source": source, "destination": end, "protocol": "UDP", "port": port}
        status = (await arena.client.request("POST", REVIEWS, body={"spec": spec})).json()["status"]
        assert (status["verdict"] == "Denied") == (setting in status["egress"]["reason"]) == dropped, status

    setting = "allowTunnelPacketsFromPods"
    await asyncio.gather(
        *(check(host, GENEVE, True) for host in (*OUTSIDE.values(), "10.10.1.1", "10.10.2.1")),
        *(check(pod, GENEVE, False) for pod in ("x/b", "x/c")),
        check(OUTSIDE[4], GENEVE + 1, False),
    )
    live = await tracing.begin("x/a", OUTSIDE[4], packet=udp(GENEVE), liveTraffic=True, droppedOnly=True)
    async with tracing.traffic("x/a", OUTSIDE[4], GENEVE, protocol="UDP"):
        assert setting in (await tracing.end(live))["reason"]


async def test_a_pod_that_is_just_starting(arena: Arena, tracing: Tracing) -> None:
    """It has no network yet when the trace begins."""
    await apply.apply_all(arena.client, [pods.pod("z/late", node="node-1")])
    found = await tracing.reason("z/late", OUTSIDE[4])
    assert found == "Leaves the pod network on Node node-1"


async def test_services(lab: Lab, arena: Arena, tracing: Tracing) -> None:
    """The sender's node chooses the endpoint, here or elsewhere, and says which one."""
    ips = {pod.key: pod.ips for pod in arena.pods}
    families: tuple[Document, ...] = ({}, {"ipv6Header": {}})
    here, there = "Delivered to Pod {} on Node node-1", "Delivered to Pod {} on Node node-2"
    async with (
        service(arena, "near", "c"), service(arena, "far", "b"), service(arena, "own", "a"),
        service(arena, "none", "nobody", Outcome.REFUSED),
    ):  # fmt: skip
        for name, pod, ending in (("near", "x/c", here), ("own", "x/a", here), ("far", "x/b", there)):
            for packet, ip in zip(families, ips[pod], strict=True):
                status = await tracing.end(await tracing.begin("x/a", f"service:x/{name}", packet=packet))
                assert status["reason"] == ending.format(pod)
                assert translated(status) == ["node-1 LB Forwarded " + ip]
        await eventually(showing(lab, "node-2", 0), "node-2 has ended the last trace")
        live = await tracing.begin("x/a", "service:x/far", liveTraffic=True)
        await eventually(showing(lab, "node-2", 1), "node-2 is ready for the only packet that gets the tag")
        async with tracing.traffic("x/a", await cluster_ip(arena, "far"), SERVICE_PORT):
            assert (await tracing.end(live))["reason"] == there.format("x/b")

        nobody = (
            "Rejected on Node node-1 because Service x/none has no endpoint for it: none is ready, or none "
            "on this Node if its traffic policy is Local"
        )
        assert await tracing.reason("x/a", "service:x/none") == nobody
        live = await tracing.begin("x/a", "service:x/none", liveTraffic=True, droppedOnly=True)
        async with tracing.traffic("x/a", await cluster_ip(arena, "none"), SERVICE_PORT, 30) as found:
            assert (await tracing.end(live))["reason"] == nobody
            await eventually(lambda: found, "a connection has ended")
            assert found == {Outcome.REFUSED}, "the client is told, too"


async def test_policies_on_the_way_to_a_service(arena: Arena, tracing: Tracing) -> None:
    """At the endpoint's node, and by the Service's name at the sender's."""
    to_far = {"name": "no", "action": "Drop", "toServices": [{"name": "far", "namespace": "x"}]}
    sender = [{"podSelector": {"matchLabels": {"pod": "a"}}}]
    documents: list[tuple[Document, str]] = [
        (
            {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
             "metadata": {"name": "shut", "namespace": "x"},
             "spec": {"podSelector": {"matchLabels": {"pod": "b"}}, "policyTypes": ["Ingress"]}},
            "Dropped on Node node-2 because no ingress rule allows it and the Pod is isolated by "
            "K8sNetworkPolicy:x/shut",
        ),
        (
            {"apiVersion": API, "kind": "NetworkPolicy", "metadata": {"name": "away", "namespace": "x"},
             "spec": {"priority": 5, "appliedTo": sender, "egress": [to_far]}},
            "Dropped on Node node-1 by the egress rule no of AntreaNetworkPolicy:x/away",
        ),
    ]  # fmt: skip
    applier = apply.Applier(arena.client)

    async def denied(reason: str) -> Document | None:
        status = await tracing.end(await tracing.begin("x/a", "service:x/far"))
        return status if status["reason"] == reason else None

    async with service(arena, "far", "b"):
        address = next(pod.ips[0] for pod in arena.pods if pod.key == "x/b")
        for document, ending in documents:
            await applier.apply(document)
            status = await eventually(lambda ending=ending: denied(ending), ending, ignoring=API_ERRORS)
            assert translated(status) == ["node-1 LB Forwarded " + address]
            await applier.delete(document)


async def test_a_service_by_way_of_kube_proxy(lab: Lab, arena: Arena, tracing: Tracing) -> None:
    """Its label leaves it to another proxy. A lab has none: without it the packet is last seen on its way to
    the host. With one rule in its place the same trace finds its end."""
    metadata = {"name": "web", "namespace": "x", "labels": {PROXY_LABEL: "another"}}
    document = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata,
        "spec": {"ports": [{"port": 80}]},
    }
    await apply.apply_all(arena.client, [document])
    trace = await tracing.begin("x/a", "service:x/web", timeout=60)
    await eventually(
        lambda: tracing.has(trace, "node-1 LB Forwarded"), "the host has the packet", ignoring=API_ERRORS
    )
    ip = await cluster_ip(arena, "web")
    target = next(pod.ips[0] for pod in arena.pods if pod.key == "x/b")
    chain = "add table ip standin; add chain ip standin pre { type nat hook prerouting priority -100; }"
    rule = f"add rule ip standin pre ip daddr {ip} tcp dport 80 dnat to {target}"
    lab.run_on_node("node-1", ["nft", f"{chain}; {rule}"])
    try:
        assert (await tracing.end(trace))["reason"] == "Delivered to Pod x/b on Node node-2"
    finally:
        lab.run_on_node("node-1", ["nft", "delete table ip standin"])


@asynccontextmanager
async def service(
    arena: Arena, name: str, pod: str, outcome: Outcome = Outcome.ALLOWED
) -> AsyncIterator[None]:
    """Port 8080 of a Service of Namespace x, in force inside of the block, for port 80 of one of its pods."""
    spec = {
        "selector": {"pod": pod},
        "ports": [{"port": SERVICE_PORT, "targetPort": 80}],
        "ipFamilyPolicy": "PreferDualStack",
    }
    metadata = {"name": name, "namespace": "x"}
    document = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
    applier = apply.Applier(arena.client)
    await applier.apply(document)
    try:
        for ip in (await arena.client.request("GET", SERVICES.path(name, "x"))).json()["spec"]["clusterIPs"]:
            await reached(arena, ip, outcome)
        yield
    finally:
        await applier.delete(document)


async def cluster_ip(arena: Arena, name: str) -> str:
    return str((await arena.client.request("GET", SERVICES.path(name, "x"))).json()["spec"]["clusterIP"])


async def reached(arena: Arena, ip: str, outcome: Outcome) -> None:
    """Until this becomes of the packets of x/a to a Service."""
    pod = next(pod for pod in arena.pods if pod.key == "x/a")
    probe = Probe(pod.key, str(pod.netns), ip, SERVICE_PORT, "TCP")

    async def so() -> bool:
        return (await asyncio.to_thread(arena.prober.probe, probe, 0.3)).outcome is outcome

    await eventually(so, f"x/a finds {ip} {outcome.value}", ignoring=API_ERRORS)


def translated(status: Document) -> list[str]:
    """The endpoints that were chosen."""
    return [
        f"{result['node']} {step['component']} {step['action']} {step['translatedDstIP']}"
        for result in status["results"]
        for step in result["observations"]
        if "translatedDstIP" in step
    ]


@pytest.mark.packets("Traceflow")
async def test_what_policies_do(lab: Lab, arena: Arena, tracing: Tracing) -> None:
    """As the oracle has it; a denied packet has a rule's name, or what rules allow instead."""
    closed: Document = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "closed", "namespace": "x"},
        "spec": {
            "podSelector": {},
            "policyTypes": ["Ingress"],
            "ingress": [{
                "from": [{"podSelector": {"matchLabels": {"pod": "a"}}}],
                "ports": [{"protocol": "TCP", "port": 80}],
            }],
        },
    }  # fmt: skip
    await arena.operate(Operation("apply", "x", "closed", closed))
    assert await arena.disagreements([("TCP", 80)]) == []
    cells = [cell for cell in arena.cells([("TCP", 80)]) if cell.destination.namespace == "x"]
    cells = [cell for cell in cells if cell.source.key != cell.destination.key][::3]

    async def ending(source: str, destination: str, family: int) -> str:
        packet = TCP if family == 4 else {"ipv6Header": {}, **TCP}
        return (await tracing.reason(source, destination, packet=packet)).partition(" ")[0]

    found = await asyncio.gather(*(ending(c.source.key, c.destination.key, c.family) for c in cells))
    assert found == ["Delivered" if arena.expected(cell) else "Dropped" for cell in cells]
    assert {"Delivered", "Dropped"} == set(found)

    why = "Dropped on Node node-2 because no ingress rule allows it and the Pod is isolated by "
    nearly = (
        f"{why}K8sNetworkPolicy:x/closed. What comes closest: rule ingress[0] of K8sNetworkPolicy:x/closed"
    )
    ips = {pod.key: pod.ips[0] for pod in arena.pods}
    assert await tracing.reason("x/a", "x/b") == f"{nearly} allows {ips['x/a']} only TCP 80"
    assert await tracing.reason("x/c", "x/b", packet=TCP) == (
        f"{nearly} allows TCP 80 for others, not for {ips['x/c']}"
    )

    native: Document = {
        "apiVersion": API,
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": "native"},
        "spec": {
            "priority": 5,
            "appliedTo": [{"namespaceSelector": {"matchLabels": {"ns": "y"}}}],
            "ingress": [{"name": "away", "action": "Reject", "ports": [{"protocol": "TCP", "port": 81}]}],
        },
    }
    await apply.apply_all(arena.client, [native])
    path = f"/apis/{API}/clusternetworkpolicies/native"

    async def realized() -> bool:
        return (await arena.client.request("GET", path)).json().get("status", {}).get("phase") == "Realized"

    await eventually(realized, "the policy is in force", ignoring=API_ERRORS)
    rejected = "Rejected on Node node-2 by the ingress rule away of AntreaClusterNetworkPolicy:native"
    live = await tracing.begin("x/a", "y/a", liveTraffic=True, droppedOnly=True)
    async with tracing.traffic("x/a", "y/a", 80), tracing.traffic("x/a", "y/a", 81):
        status = await tracing.end(live)
    assert status["reason"] == rejected
    assert status["capturedPacket"]["transportHeader"]["tcp"]["dstPort"] == 81
    await arena.client.request("DELETE", path)
    await arena.clear()


async def test_observations_have_the_fields_of_upstream(arena: Arena, tracing: Tracing) -> None:
    """Upstream's end-to-end suite compares these fields, also where they are empty."""
    compared = (
        "component",
        "componentInfo",
        "action",
        "pod",
        "networkPolicy",
        "networkPolicyRule",
        "srcPodIP",
    )

    async def observed(name: str) -> list[str]:
        return [
            " ".join(step[field] for field in compared if field in step)
            for result in (await tracing.end(name))["results"]
            for step in result["observations"]
        ]

    for name, spec in {
        "out": {"podSelector": {}, "policyTypes": ["Egress"], "egress": [{}]},
        "in": {"podSelector": {"matchLabels": {"pod": "c"}}, "policyTypes": ["Ingress"]},
    }.items():
        head = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
        policy: Document = {**head, "metadata": {"name": name, "namespace": "x"}, "spec": spec}
        await arena.operate(Operation("apply", "x", name, policy))
    assert await arena.disagreements([("TCP", 80)]) == []
    source = next(pod.ips[0] for pod in arena.pods if pod.key == "x/a")
    sent, allowed = (
        f"SpoofGuard Forwarded {source}",
        "NetworkPolicy EgressRule Forwarded K8sNetworkPolicy:x/out",
    )
    received, delivered = "Forwarding Received", "Forwarding Output Delivered"
    dropped, tunneled = "NetworkPolicy IngressDefaultRule Dropped", "Forwarding Output Forwarded"
    async with service(arena, "far", "b"), service(arena, "own", "a"):
        for destination, expected in {
            "x/c": [sent, allowed, dropped],
            "10.10.1.1": [sent, allowed, delivered],
            "service:x/far": [sent, "LB Forwarded x/b", allowed, tunneled, received, delivered],
            "service:x/own": [sent, "LB Forwarded x/a", allowed, delivered],
        }.items():
            assert await observed(await tracing.begin("x/a", destination)) == expected
    live = await tracing.begin(source, "x/c", liveTraffic=True, droppedOnly=True)
    async with tracing.traffic("x/a", "x/c"):
        assert await observed(live) == [received, dropped]
    last = (await tracing.end(live))["results"][0]["observations"][-1]
    assert last["details"] == {"networkPolicy": "K8sNetworkPolicy:x/in"}
    await arena.clear()


async def test_a_pod_that_sends_the_tag_is_not_captured(lab: Lab, arena: Arena, tracing: Tracing) -> None:
    """y/a sends from node-2, which the trace does not concern, to y/b on node-1, where it runs."""
    name = await tracing.begin("x/a", "x/c", liveTraffic=True, timeout=200)
    words = ["ovs-ofctl", "-OOpenFlow15", "--names", "dump-flows", "br-int", "table=SpoofGuard"]

    async def reserved() -> int:
        status = (await arena.client.request("GET", TRACEFLOWS.path(name))).json().get("status") or {}
        assert status.get("phase") not in ("Succeeded", "Failed"), status
        tos = status.get("dataplaneTag", 0) << 2
        dumps = (lab.run_on_node(node, words).stdout for node in lab.directory.nodes())
        return tos if all(f"nw_tos={tos} " in dump for dump in dumps) else 0

    tos = await eventually(reserved, "both nodes know the tag", ignoring=API_ERRORS)
    await eventually(showing(lab, "node-1", 1), "node-1 looks for the packet", ignoring=API_ERRORS)
    known = {pod.key: pod for pod in arena.pods}
    client = (
        f"import socket; s = socket.socket(); s.setsockopt(socket.SOL_IP, socket.IP_TOS, {tos}); "
        f"s.connect(('{known['y/b'].ips[0]}', 80))"
    )
    line = ["nsenter", f"--net={known['y/a'].netns}", sys.executable, "-c", client]
    await asyncio.to_thread(subprocess.run, line, check=True, timeout=60)
    async with tracing.traffic("x/a", "x/c"):
        assert steps(await tracing.end(name)) == [
            "node-1 SpoofGuard Forwarded",
            "node-1 Forwarding Delivered",
        ]


async def test_live_traffic_while_processes_are_killed(lab: Lab, arena: Arena, tracing: Tracing) -> None:
    """Whoever starts again goes on with the traces that run."""
    calm = await tracing.reason("x/a", "x/b", liveTraffic=True, timeout=1)
    assert calm.startswith("Traceflow timeout: no packet of a new connection that matches came within 1 s")
    traces = [
        await tracing.begin("x/a", "x/b", liveTraffic=True, timeout=240),
        await tracing.begin("", "x/b", liveTraffic=True, timeout=240),
    ]
    killed = ("antrea-controller", "node-1/antrea-agent", "node-2/antrea-agent")
    for process in killed:
        await asyncio.to_thread(lab.kill, process)
    made_up = await tracing_when_admitted(tracing)
    assert (await tracing.end(made_up))["reason"] == "Delivered to Pod x/b on Node node-2"
    for node, count in (("node-1", 1), ("node-2", 2)):
        await eventually(showing(lab, node, count), f"{node} looks for them again", ignoring=API_ERRORS)
    async with tracing.traffic("x/a", "x/b"):
        for trace in traces:
            status = await tracing.end(trace)
            assert status["reason"] == "Delivered to Pod x/b on Node node-2"
            assert status["capturedPacket"]["transportHeader"]["tcp"]["dstPort"] == 80
    for node in lab.directory.nodes():
        await eventually(showing(lab, node, 0), f"no flow of a trace is left on {node}", ignoring=API_ERRORS)


async def tracing_when_admitted(tracing: Tracing) -> str:
    """The controller admits Traceflows, and has just been killed."""
    return str(
        await eventually(
            lambda: tracing.begin("x/a", "x/b", timeout=60), "it is admitted", ignoring=API_ERRORS
        )
    )


def showing(lab: Lab, node: str, count: int) -> Callable[[], bool]:
    """Whether a node shows the packets of so many traces."""
    words = ["ovs-ofctl", "-OOpenFlow15", "--no-stats", "--names", "dump-flows", "br-int", "table=Output"]
    return lambda: len(set(re.findall(r"nw_tos=\d+", lab.run_on_node(node, words).stdout))) == count


async def test_out_through_an_egress_as_antctl_draws_it(lab: Lab, arena: Arena) -> None:
    address = "172.31.0.100"
    pool = {"ipRanges": [{"start": address, "end": address}], "nodeSelector": {}}
    egress = {"appliedTo": {"podSelector": {"matchLabels": {"pod": "a"}}}, "externalIPPool": "pool"}
    await apply.apply_all(
        arena.client,
        [
            {"apiVersion": API, "kind": "ExternalIPPool", "metadata": {"name": "pool"}, "spec": pool},
            {"apiVersion": API, "kind": "Egress", "metadata": {"name": "out"}, "spec": egress},
        ],
    )

    async def assigned() -> str:
        found = (await arena.client.request("GET", EGRESSES.path("out"))).json()
        return str(found.get("status", {}).get("egressNode", ""))

    home = await eventually(assigned, "a node has the address", ignoring=API_ERRORS)
    pod = next(pod for pod in arena.pods if pod.name == "a" and pod.node != home)
    words = [command("antctl"), "traceflow", "-S", pod.key, "-D", OUTSIDE[4], "-o", "drawing", "-t", "50s"]
    variables = {**os.environ, "KUBECONFIG": str(lab.kubeconfig)}

    async def drawn() -> str:
        done = await asyncio.to_thread(
            subprocess.run, words, env=variables, capture_output=True, text=True, check=True, timeout=60
        )
        return done.stdout if "Egress out" in done.stdout else ""

    assert (
        await eventually(drawn, "the pod leaves through the Egress", ignoring=API_ERRORS)
        == f"""\
{pod.key} → {OUTSIDE[4]}

  {pod.node}  ● sent by {pod.key} ({pod.ips[0]})
          │ leaves with {address} of Egress out on Node {home}
          │ through the tunnel to {address}
  {home}  │ comes in
          │ leaves with {address} of Egress out on Node {home}
          ▼ leaves the pod network

Succeeded: Leaves the pod network on Node {home} with the address {address} of Egress out
"""
    )
    tracing = Tracing(arena)
    status = await tracing.end(await tracing.begin(pod.key, OUTSIDE[4]))
    assert status["results"][1]["observations"][1] == {
        "component": "Egress",
        "action": "MarkedForSNAT",
        "egressIP": address,
        "details": {"egress": "out", "egressNode": home},
    }
    left = (await arena.client.request("GET", TRACEFLOWS.path())).json()["items"]
    assert not [item for item in left if "-to-" in item["metadata"]["name"]], "antctl cleans up"


async def test_a_trace_shows_the_address_of_its_source_port(arena: Arena) -> None:
    nodes = {"172.31.0.1": "node-1", "172.31.0.2": "node-2"}
    spec = {"appliedTo": {"podSelector": {"matchLabels": {"pod": "b"}}}, "egressIPs": list(nodes)}
    egress = {"apiVersion": API, "kind": "Egress", "metadata": {"name": "both"}, "spec": spec}
    await apply.apply_all(arena.client, [egress])
    pod, tracing = next(pod for pod in arena.pods if pod.name == "b"), Tracing(arena)
    await eventually(lambda: asyncio.to_thread(sources, pod, [OUTSIDE[4]]), equals=set(nodes))
    for port, seen in (await asyncio.to_thread(sources_by_port, pod, [OUTSIDE[4]], timeout=60)).items():
        packet = {"transportHeader": {"udp": {"srcPort": port, "dstPort": 81}}}
        status = await tracing.end(await tracing.begin(pod.key, OUTSIDE[4], packet=packet))
        steps = [step for result in status["results"] for step in result["observations"]]
        assert {step["egressIP"] for step in steps if step["component"] == "Egress"} == {seen}
        assert status["results"][-1]["node"] == nodes[seen]
    await arena.client.delete(EGRESSES.path("both"))
