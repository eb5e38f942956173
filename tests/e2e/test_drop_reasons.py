"""Real packets are dropped, and the metric, explain, Traceflow and flows give the same reason."""

from __future__ import annotations

import json
import socket
import struct
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from antctl.traceflow.drawing import drawn
from apis.antrea.drops import DropReason
from client.resources import SERVICES, TRACEFLOWS
from lab import apply, pods
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.policysets import namespace_manifest
from tests.e2e.test_traceflow import API
from tests.support.drops import counted, drops_without_reason
from tests.support.lab import command, running_lab
from tests.support.podnet import inside
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.asyncio(loop_scope="module")]

NODE, UNUSED_IP, GENEVE = "node-1", "10.10.1.200", 6081
IP_TRANSPARENT = 19
Document = dict[str, Any]
Pods = dict[str, LabPod]


def document(api: str, kind: str, key: str, **spec: Any) -> Document:
    namespace, _, name = key.rpartition("/")
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return {"apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec}


def rule(action: str, port: int) -> Document:
    return {"name": action.lower(), "action": action, "ports": [{"protocol": "UDP", "port": port}]}


CLOSED = {"podSelector": {"matchLabels": {"app": "closed"}}}
ISOLATION = document("networking.k8s.io/v1", "NetworkPolicy", "x/closed", **CLOSED, policyTypes=["Ingress"])
RULES = document(
    API, "ClusterNetworkPolicy", "rules", priority=1, appliedTo=[CLOSED],
    ingress=[rule("Drop", 1) | {"enableLogging": True}, rule("Reject", 2)],
)  # fmt: skip
EMPTY = document("v1", "Service", "x/empty", selector={"app": "none"}, ports=[{"protocol": "UDP", "port": 4}])


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("drops", nodes=1, feature_gates={"NodeNetworkPolicy": True}, flows=True) as made:
        yield made


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def made(lab: Lab) -> Pods:
    names = ("client", "open", "closed")
    async with lab.client() as client:
        await apply.Applier(client).apply(namespace_manifest("x"))
        await apply.apply_all(client, [pods.pod(f"x/{name}", {"app": name}) for name in names])
        ready = await lab.wait_pods_ready(client, [f"x/{name}" for name in names])
        await apply.apply_all(client, [ISOLATION, RULES, EMPTY])
    await enforced(lab, "x/client", "x/closed:3/udp", "ingress")
    return {pod.name: pod for pod in ready}


def antctl(lab: Lab, *arguments: str) -> str:
    argv = [command("antctl"), "--kubeconfig", str(lab.kubeconfig), *arguments]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=120, check=False)
    assert done.stdout, done.stderr
    return done.stdout


async def enforced(lab: Lab, source: str, target: str, direction: str) -> None:
    def denied() -> bool:
        answer = json.loads(antctl(lab, "explain", source, target, "-o", "json"))["status"][direction]
        return answer["verdict"] == "Denied" and answer["enforcement"]["state"] == "InForce"

    await eventually(denied, f"{source} is denied {target}", in_thread=True)


def send(
    netns: Path | None, to: str, port: int, count: int, prepare: Callable[[socket.socket], None] | None = None
) -> None:
    for _ in range(count):
        with inside(str(netns)), socket.socket(type=socket.SOCK_DGRAM) as sock, suppress(PermissionError):
            if prepare:
                prepare(sock)
            sock.sendto(b"x", (to, port))


def spoof(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_IP, IP_TRANSPARENT, 1)
    sock.bind((UNUSED_IP, 0))


def last_hop(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_IP, socket.IP_TTL, 1)


async def expect(lab: Lab, before: Counter[DropReason], added: dict[DropReason, int]) -> None:
    """Wait until exactly these packets have been counted. Pods send IPv6 solicitations on their own."""

    def increase() -> dict[DropReason, int]:
        now = counted(lab, NODE)
        assert now >= before, "a counter has decreased"
        return {key: n for key, n in (now - before).items() if key is not DropReason.UNSUPPORTED_PROTOCOL}

    await eventually(increase, "the drops are counted", equals=added, in_thread=True)


async def test_each_packet_is_counted_once_under_its_reason(lab: Lab, made: Pods) -> None:
    netns, allowed, closed = made["client"].netns, made["open"].ips[0], made["closed"].ips[0]
    async with lab.client() as client:
        empty = (await client.request("GET", SERVICES.path("empty", "x"))).json()["spec"]["clusterIP"]
    dump = ["ovs-ofctl", "-O", "OpenFlow15", "dump-flows", "br-int"]
    await eventually(lambda: f"{empty},tp_dst=4 " in lab.run_on_node(NODE, dump).stdout, "the Service's flow")
    before = counted(lab, NODE)
    send(netns, allowed, 80, 5)
    send(netns, closed, 1, 1)
    send(netns, closed, 2, 2)
    send(netns, closed, 3, 3)
    send(netns, empty, 4, 4)
    send(netns, allowed, 80, 5, spoof)
    send(netns, OUTSIDE[4], GENEVE, 6)
    send(netns, "10.10.1.1", 80, 7, last_hop)
    with inside(str(netns)), socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_TCP) as sock:
        sock.sendto(struct.pack("!HH8xBB6x", 40000, 80, 5 << 4, 0x03), (allowed, 0))  # SYN and FIN
    await expect(lab, before, {
        DropReason.POLICY_DROP: 1, DropReason.POLICY_REJECT: 2, DropReason.POLICY_ISOLATION: 3,
        DropReason.NO_ENDPOINT: 4, DropReason.SPOOFED_SOURCE: 5, DropReason.TUNNEL_GUARD: 6,
        DropReason.TTL_EXPIRED: 7, DropReason.INVALID_STATE: 1,
    })  # fmt: skip


async def test_counts_outlive_a_node_policy(lab: Lab, made: Pods) -> None:
    to = {"to": [{"ipBlock": {"cidr": f"{OUTSIDE[4]}/32"}}]}
    policy = document(
        API, "ClusterNetworkPolicy", "host", priority=1, appliedTo=[{"nodeSelector": {}}],
        egress=[rule("Drop", 1) | to, rule("Reject", 2) | to],
    )  # fmt: skip

    def installed() -> bool:
        return "jump deny" in lab.run_on_node(NODE, ["nft", "list", "ruleset"]).stdout

    async with lab.client() as client:
        await apply.Applier(client).apply(policy)
        await eventually(installed, "the policy is installed")
        assert drops_without_reason(lab, NODE) == []
        before = counted(lab, NODE)
        send(lab.node_netns(NODE), OUTSIDE[4], 1, 3)
        send(lab.node_netns(NODE), OUTSIDE[4], 2, 2)
        await apply.Applier(client).delete(policy)
    await eventually(installed, "the policy is removed", equals=False)
    await expect(lab, before, {DropReason.POLICY_DROP: 3, DropReason.POLICY_REJECT: 2})


async def test_counts_outlive_flows_and_ovs(lab: Lab, made: Pods) -> None:
    netns, closed = made["client"].netns, made["closed"].ips[0]

    def isolated() -> bool:
        dump = ["ovs-ofctl", "-O", "OpenFlow15", "--names", "dump-flows", "br-int"]
        return "=IngressDefaultRule, priority=200" in lab.run_on_node(NODE, [*dump, "--no-stats"]).stdout

    before = counted(lab, NODE)
    send(netns, closed, 3, 2)
    await expect(lab, before, {DropReason.POLICY_ISOLATION: 2})
    async with lab.client() as client:
        await apply.Applier(client).delete(ISOLATION)
        await eventually(isolated, "the flow is removed", equals=False)
        send(netns, closed, 1, 1)  # when this packet is counted, the agent has read the counters again
        await expect(lab, before, {DropReason.POLICY_ISOLATION: 2, DropReason.POLICY_DROP: 1})
        await apply.Applier(client).apply(ISOLATION)
    await eventually(isolated, "the flow is back")

    process = f"{NODE}/ovs-vswitchd"
    restarts = lab.process(process)["restarts"]
    lab.kill(process)
    await eventually(lambda: lab.process(process)["restarts"] > restarts, "OVS has restarted")
    await eventually(isolated, "the flows are back", ignoring=subprocess.CalledProcessError)
    more = before[DropReason.POLICY_ISOLATION] + 10  # so that OVS's counter does not appear to decrease
    send(netns, closed, 3, more)
    await expect(lab, before, {DropReason.POLICY_ISOLATION: 2 + more, DropReason.POLICY_DROP: 1})

    # Adding a flow again resets its age, but not its counter.
    ofctl = "ovs-ofctl -O OpenFlow15"
    counters = f"{ofctl} dump-flows --no-stats br-int table=250 | grep -v clone"  # not the exporter's flows
    lab.run_on_node(NODE, ["sh", "-c", f"{counters} | {ofctl} add-flows br-int -"])
    send(netns, closed, 1, 1)
    await expect(lab, before, {DropReason.POLICY_ISOLATION: 2 + more, DropReason.POLICY_DROP: 2})


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("x/closed:1/udp", DropReason.POLICY_DROP),
        ("x/closed:2/udp", DropReason.POLICY_REJECT),
        ("x/closed:3/udp", DropReason.POLICY_ISOLATION),
        ("service/x/empty:4/udp", DropReason.NO_ENDPOINT),
        (f"{OUTSIDE[4]}:{GENEVE}/udp", DropReason.TUNNEL_GUARD),
    ],
)
async def test_explain_and_traceflow_name_it(lab: Lab, made: Pods, target: str, reason: DropReason) -> None:
    assert f"drop reason: {reason}\n" in antctl(lab, "explain", "x/client", target)
    assert json.loads(antctl(lab, "traceflow", "x/client", target, "-o", "json"))["dropReason"] == reason


async def test_traceflow_reports_a_drop_outside_policies(lab: Lab, made: Pods) -> None:
    ends = {"source": {"namespace": "x", "pod": "client"}, "destination": {"ip": "10.10.1.1"}}
    trace = document(API, "Traceflow", "ttl", **ends, packet={"ipHeader": {"ttl": 1}}, timeout=60)
    async with lab.client() as client:
        await client.create(TRACEFLOWS.path(), trace)

        async def ended() -> Document | None:
            found = (await client.request("GET", TRACEFLOWS.path("ttl"))).json()
            return found if found.get("status", {}).get("phase") in ("Succeeded", "Failed") else None

        output = drawn(await eventually(ended, "the trace has ended", timeout=90))
    assert "drop reason: TTLExpired\n" in output
    assert f"Dropped on Node {NODE} with the reason TTLExpired" in output


async def test_flows_name_it(lab: Lab, made: Pods) -> None:
    for port in (1, 2, 3):
        send(made["client"].netns, made["closed"].ips[0], port, 1)

    def reasons() -> dict[int, str]:
        flows = map(json.loads, antctl(lab, "flows", "--denied", "-o", "json").splitlines())
        return {flow["destinationTransportPort"]: flow["dropReason"] for flow in flows}

    wanted = {1: "PolicyDrop", 2: "PolicyReject", 3: "PolicyIsolation"}
    await eventually(reasons, equals=wanted, ignoring=(AssertionError, *API_ERRORS), in_thread=True)
