"""TrafficControl with real packets. The Pods x/a and x/c run on node-1, and x/b on node-2."""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from client.resources import GROUP_EVENTS, NODES, PODS, SERVICES, TRACEFLOWS, TRAFFIC_CONTROLS
from client.rest import RestClient
from lab import pods
from lab.apply import Applier
from lab.handle import Lab
from tests.docs.reader import LabReader
from tests.e2e.layer7lab import HTTP, PATIENCE, answered, connect, enforce, policy
from tests.e2e.policysets import Manifest
from tests.e2e.test_layer7 import PUBLIC, World, client, world  # noqa: F401
from tests.e2e.test_restarts import kill_and_wait, wait_until_flows_settle
from tests.e2e.trafficlab import NODE, packet_socket, receiving, segment, suricata, tunnel_end, veth
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("dual-alpha"), pytest.mark.timeout(600)]

TAP = {"ovsInternal": {"name": "tc-tap"}}
OUT, BACK = {"device": {"name": "tc-out"}}, {"device": {"name": "tc-back"}}
AGENT = f"{NODE}/antrea-agent"


class Bed:
    def __init__(self, scene: World, api: RestClient) -> None:
        self.lab, self.pods, self.services, self.client = scene.lab, scene.pods, scene.services, api

    async def apply(
        self, selected: str, target: Manifest, back: Manifest | None = None, name: str = "test", **spec: Any
    ) -> None:
        """Mirror, or with ``back`` redirect, the Pods whose names are the letters of ``selected``."""
        spec = {"direction": "Both", "action": "Redirect" if back else "Mirror", "targetPort": target} | spec
        spec["appliedTo"] = policy("ingress", selected, [])["spec"]["appliedTo"][0]
        head = {
            "apiVersion": TRAFFIC_CONTROLS.api_version,
            "kind": "TrafficControl",
            "metadata": {"name": name},
        }
        await self.client.create(
            TRAFFIC_CONTROLS.path(), head | {"spec": spec | ({"returnPort": back} if back else {})}
        )

    def bindings(self, node: str = NODE) -> list[Manifest]:
        """Return the state that the agent stores after it has installed the flows."""
        command = ["ovs-vsctl", "br-get-external-id", "br-int", "traffic-control"]
        return list(
            json.loads(self.lab.run_on_node(node, command).stdout or "{}").get("bindings", {}).values()
        )

    async def realized(self, count: int = 1, usable: bool = True) -> None:
        await eventually(
            lambda: [bool(each["ports"]) for each in self.bindings()] == [usable] * count,
            "realized",
            timeout=90,
        )
        if count and self.lab.directory.facts().datapath == "kernel":  # its cache follows a moment later
            self.lab.run_on_node(NODE, ["ovs-appctl", "revalidator/wait"])

    async def clear(self) -> None:
        for each in json.loads(await self.client.get(TRAFFIC_CONTROLS.path()))["items"]:
            await self.client.request("DELETE", TRAFFIC_CONTROLS.path(each["metadata"]["name"]))
        await self.realized(0)
        await eventually(lambda: not self.ports(), "the ports are deleted", timeout=90)

    def ports(self) -> list[str]:
        find = [
            "ovs-vsctl",
            "--bare",
            "--columns=name",
            "find",
            "Port",
            "external_ids:antrea-type=traffic-control",
        ]
        return [name for name in self.lab.run_on_node(NODE, find).stdout.split() if "antrea-l7" not in name]

    async def event(self, name: str, reason: str, text: str) -> None:
        async def found() -> bool:
            events = json.loads(await self.client.get(GROUP_EVENTS.path(namespace="default")))["items"]
            return any(
                (e["regarding"]["name"], e["reason"]) == (name, reason) and text in e["note"] for e in events
            )

        await eventually(found, f"{name} has an Event with {text!r}", timeout=90, ignoring=API_ERRORS)

    def get(self, source: str, destination: str, path: str = "/", timeout: float = PATIENCE) -> bool:
        with (
            suppress(OSError),
            connect(self.pods[source], self.pods[destination].ips[0], timeout=timeout) as sock,
        ):
            return answered(sock, f"GET {path}")
        return False

    def udp(self, pod: str, port: int = 0, family: int = 0) -> socket.socket:
        """Return a socket at the Pod's IPv4 address, or with ``family`` 1 at its IPv6 address."""
        with inside(self.pods[pod].netns):
            sock = socket.socket((socket.AF_INET, socket.AF_INET6)[family], socket.SOCK_DGRAM)
        sock.bind((self.pods[pod].ips[family], port))
        sock.settimeout(PATIENCE)
        return sock

    async def node_ips(self, node: str = NODE) -> list[str]:
        addresses = json.loads(await self.client.get(NODES.path(node)))["status"]["addresses"]
        return [each["address"] for each in addresses if each["type"] == "InternalIP"]


@pytest_asyncio.fixture
async def bed(world: World, client: RestClient) -> AsyncIterator[Bed]:  # noqa: F811
    made = Bed(world, client)
    await eventually(
        world.services_work,
        "the Services are realized, and no earlier policy remains",
        timeout=120,
        ignoring=API_ERRORS,
    )
    with veth(made.lab, "tc-out", "tc-back"):
        yield made
        await made.clear()


async def containing(frames: list[bytes], text: bytes, count: int = 1) -> list[bytes]:
    await eventually(lambda: sum(text in frame for frame in frames) >= count, f"{count} frames have {text!r}")
    return [frame for frame in frames if text in frame]


ACTIONS = pytest.mark.parametrize(
    ("ports", "device"), [((TAP,), "tc-tap"), ((OUT, BACK), "tc-back")], ids=["Mirror", "Redirect"]
)


@ACTIONS
async def test_both_directions_show_the_addresses_that_the_pod_sees(
    bed: Bed, ports: Any, device: str
) -> None:
    await bed.apply("a", *ports)
    await bed.realized()
    with receiving(packet_socket(bed.lab, device)) as frames:
        for source, server in ("ab", "ac", "ba", "ca"):
            for pod_ip, service_ip in zip(
                bed.pods[server].ips, bed.services[server]["clusterIPs"], strict=True
            ):
                shared = fresh_port()  # reusing the port makes DNAT change it
                for address in ((pod_ip, HTTP), (service_ip, 80)):
                    port = shared if source == "a" else fresh_port()
                    body = f"<{source} to {address}>".encode()
                    with connect(bed.pods[source], *address, source_port=port) as sock:
                        ends = sock.getsockname()[:2], address if source == "a" else (pod_ip, HTTP)
                        assert answered(sock, "POST /", body=body)
                    await eventually(
                        lambda body=body, ends=ends: (
                            {segment(f) for f in frames if body in f} == {ends, ends[::-1]}
                        ),
                        f"the target has seen {body!r} between {ends}",
                    )
    for source, server in ("ab", "ba", "aa"):
        with connect(bed.pods[source], bed.services[server]["clusterIP"], 80) as sock:
            assert answered(sock, "POST /", body=os.urandom(200_000))


@ACTIONS
async def test_each_packet_appears_once_in_the_selected_directions(bed: Bed, ports: Any, device: str) -> None:
    for selected, direction, expected in (
        ("a", "Egress", [b"ping"]), ("a", "Ingress", [b"pong"]), ("ac", "Both", [b"ping", b"pong"]),
    ):  # fmt: skip
        await bed.apply(selected, *ports, direction=direction)
        await bed.realized(len(selected))
        with receiving(packet_socket(bed.lab, device)) as frames, bed.udp("a") as one, bed.udp("c") as other:
            for prefix in [b"counted "] * 20 + [b"final "]:
                one.sendto(prefix + b"ping", other.getsockname())
                other.sendto(prefix + b"pong", other.recvfrom(100)[1])
                one.recv(100)
            await containing(frames, b"final ")
        assert Counter(
            frame.split(b"counted ")[1][:4] for frame in frames if b"counted " in frame
        ) == dict.fromkeys(expected, 20)
        await bed.clear()


@asynccontextmanager
async def udp_service(bed: Bed) -> AsyncIterator[list[tuple[str, int]]]:
    """Create a Service for port 5353 of x/c, and yield its frontends."""
    spec = {
        "selector": {"pod": "c"},
        "ports": [{"port": 53, "targetPort": 5353, "protocol": "UDP"}],
        "ipFamilyPolicy": "RequireDualStack",
    }
    service = json.loads(
        await bed.client.create(SERVICES.path(namespace="x"), {"metadata": {"name": "udp"}, "spec": spec})
    )
    try:
        yield [(ip, 53) for ip in service["spec"]["clusterIPs"]]
    finally:
        await bed.client.request("DELETE", SERVICES.path("udp", "x"))


def echoed(bed: Bed, data: bytes, address: tuple[str, int]) -> bool:
    with suppress(TimeoutError, ConnectionError), bed.udp("a", family=int(":" in address[0])) as sock:
        sock.settimeout(2)
        sock.connect(address)
        for _ in range(2):  # the first datagram opens the connection
            sock.send(data)
            if sock.recv(9000) != data:
                return False
        return True
    return False


@ACTIONS
async def test_fragmented_datagrams(bed: Bed, ports: Any, device: str) -> None:
    await bed.apply("ac", *ports)
    await bed.realized(2)
    large = b"x" * 4000
    async with udp_service(bed) as frontends:
        with receiving(packet_socket(bed.lab, device)) as frames:
            for family, frontend in enumerate(frontends):
                server = bed.udp("c", 5353, family)
                with receiving(server, server.sendto):
                    for case in (b"small", frontend), (large, server.getsockname()[:2]), (large, frontend):
                        await eventually(
                            partial(echoed, bed, *case), f"{case[1]} echoes {len(case[0])} bytes"
                        )
            fragments = await containing(frames, large[:100], 6)
    later = [f[34:] for f in fragments if f[12:14] == b"\x08\x00" and int.from_bytes(f[20:22]) & 0x1FFF]
    assert set(b"".join(later)) == set(b"x")


async def test_egress_rules_apply_to_redirected_fragments(bed: Bed) -> None:
    await bed.apply("a", OUT, BACK)
    await bed.realized()
    rules = policy("egress", "a", [])
    rules["spec"]["egress"] = [{"action": "Drop", "to": [{"podSelector": {"matchLabels": {"pod": "c"}}}]}]
    async with udp_service(bed) as frontends:
        server = bed.udp("c", 5353)
        with receiving(server, server.sendto) as datagrams:
            await eventually(partial(echoed, bed, b"x" * 4000, frontends[0]), "the Service echoes fragments")
            await enforce(bed.client, rules)
            await eventually(partial(echoed, bed, b"small", frontends[0]), equals=False)
            assert not echoed(bed, b"y" * 4000, frontends[0])
    assert b"y" * 4000 not in datagrams
    await bed.event("test", "UncheckedFragments", "before the egress rules")


@asynccontextmanager
async def udp_connections(
    bed: Bed, source: str = "a"
) -> AsyncIterator[list[tuple[socket.socket, socket.socket]]]:
    """Yield both ends of a Service connection to x/c in each IP family."""
    async with udp_service(bed) as frontends:
        with ExitStack() as stack:
            ends = []
            for family, frontend in enumerate(frontends):
                echo = bed.udp("c", 5353, family)
                with receiving(echo, echo.sendto):
                    await eventually(
                        partial(echoed, bed, b"ready", frontend), "the Service echoes a datagram"
                    )
                asking = stack.enter_context(bed.udp(source, family=family))
                server = stack.enter_context(bed.udp("c", 5353, family))
                asking.connect(frontend)
                asking.send(b"request")
                server.connect(server.recvfrom(100)[1])
                ends.append((asking, server))
            yield ends


def assert_refused_after_close(closed: socket.socket, sender: socket.socket) -> None:
    closed.close()
    sender.send(b"to a closed port")
    with pytest.raises(ConnectionRefusedError):
        sender.recv(100)


@pytest.mark.parametrize("source", ["a", "c"], ids=["DNAT", "DNAT and SNAT"])
async def test_the_icmp_errors_of_a_services_client_reach_the_endpoint(bed: Bed, source: str) -> None:
    async with udp_connections(bed, source) as ends:
        for asking, server in ends:
            assert_refused_after_close(asking, server)


async def test_a_redirect_passes_the_icmp_errors_of_an_endpoint(bed: Bed) -> None:
    await bed.apply("ac", OUT, BACK)
    await bed.realized(2)
    async with udp_connections(bed) as ends:
        for asking, server in ends:
            assert_refused_after_close(server, asking)


async def test_a_redirect_passes_the_icmp_errors_of_a_services_client(bed: Bed) -> None:
    await bed.apply("ac", OUT, BACK)
    await bed.realized(2)
    async with udp_connections(bed) as ends:
        for asking, server in ends:
            assert_refused_after_close(asking, server)


@pytest.mark.packets("TrafficControl", "L7NetworkPolicy")
@ACTIONS
async def test_the_target_sees_only_what_policies_and_layer_7_rules_allow(
    bed: Bed, ports: Any, device: str
) -> None:
    policies = []
    for direction in ("ingress", "egress"):
        policies.append(policy(direction, "a", PUBLIC, ports=[{"protocol": "TCP", "port": HTTP}]))
        policies[-1]["spec"][direction].append({"name": "rest", "action": "Drop"})
    await enforce(bed.client, *policies)
    await bed.apply("a", *ports)
    await bed.realized()
    with receiving(packet_socket(bed.lab, device)) as frames:
        for source, server in ("ab", "ac", "ba", "ca"):
            listener = bed.udp(server)
            with bed.udp(source) as sender, receiving(listener) as datagrams:
                sender.sendto(b"secret", listener.getsockname())
                assert not bed.get(source, server, "/secret")
                body = f"<from {source} to {server}>".encode()
                with connect(bed.pods[source], bed.services[server]["clusterIP"], 80) as sock:
                    assert answered(sock, "GET /public/a", body=body)
                await containing(frames, body, 2)
            assert datagrams == []
    assert [frame for frame in frames if b"secret" in frame] == []


@pytest.mark.parametrize("selected", ["a", "c"])
async def test_multicast_is_redirected_at_the_sender_and_the_receiver(bed: Bed, selected: str) -> None:
    await bed.apply(selected, OUT, BACK)
    await bed.realized()
    group = ("239.1.2.3", 5000)
    with inside(bed.pods["c"].netns):
        member = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    member.bind(group)
    member.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(group[0]) + bytes(4))
    with (
        receiving(packet_socket(bed.lab, "tc-back")) as frames,
        receiving(member) as datagrams,
        bed.udp("a") as sender,
    ):
        await eventually(
            lambda: sender.sendto(b"stream", group) and datagrams,
            "the member receives the stream",
            ignoring=API_ERRORS,
        )
        await containing(frames, b"stream", len(datagrams))


async def test_a_returned_packet_meets_the_policies_of_its_destination(bed: Bed) -> None:
    rules = policy("ingress", "c", PUBLIC, ports=[{"protocol": "TCP", "port": HTTP}])
    rules["spec"]["ingress"].append({"name": "rest", "action": "Drop"})
    await enforce(bed.client, rules)
    await bed.apply("ac", OUT, BACK)
    await bed.realized(2)
    listener = bed.udp("c")
    with receiving(packet_socket(bed.lab, "tc-back")) as frames, receiving(listener) as datagrams:
        with bed.udp("a") as sender:
            sender.sendto(b"denied", listener.getsockname())
        [frame] = await containing(frames, b"denied")
        with packet_socket(bed.lab, "tc-out") as device:  # a frame that was never redirected
            device.send(frame[:6] + bytes.fromhex("020000000001") + frame[12:])
        assert not bed.get("a", "c", "/secret")
        assert bed.get("a", "c", "/public/a")
    assert datagrams == []


@pytest.mark.parametrize(
    ("kind", "fields", "family", "header"),
    [
        ("vxlan", {"vni": 0x123456}, 0, "0800000012345600"),
        ("geneve", {"vni": 0x123456, "destinationPort": 6090}, 0, "0000655812345600"),
        ("gre", {"key": 0xFEDCBA98}, 0, "20006558fedcba98"),
        ("erspan", {"version": 1, "sessionID": 0x123, "index": 0x456}, 0, "012300000456"),
        ("erspan", {"version": 2, "sessionID": 0x123, "dir": 1, "hardwareID": 0x2A}, 0, "0000.2a8"),
        ("vxlan", {"vni": 0x123456}, 1, "0800000012345600"),
        ("gre", {"key": 7}, 1, "2000655800000007"),
    ],
)
async def test_tunnels_as_target_and_return_port(
    bed: Bed, kind: str, fields: Manifest, family: int, header: str
) -> None:
    udp_port, returns = {"vxlan": 4789, "geneve": 6090}.get(kind, 0), kind != "erspan"
    with tunnel_end(bed.lab, (await bed.node_ips())[family], udp_port, returns) as (address, packets):
        port = {kind: {"remoteIP": address, **fields}}
        await bed.apply("a", port, port if returns else None)
        await bed.realized()
        await eventually(
            lambda: bed.get("a", "b", timeout=3) and packets,
            "the tunnel carries packets",
            timeout=90,
            ignoring=API_ERRORS,
        )
        assert bed.get("a", "b", "/outbound")
        assert bed.get("b", "a", "/inbound")
        for path in (b"/outbound", b"/inbound"):
            assert re.search(header, (await containing(packets, path))[0][:40].hex())


async def test_a_mirror_to_a_collector_pod_does_not_loop(bed: Bed) -> None:
    await bed.apply("ac", {"vxlan": {"remoteIP": bed.pods["c"].ips[0], "vni": 1, "destinationPort": 1111}})
    await bed.realized(1)
    with receiving(bed.udp("c", 1111)) as packets:
        await eventually(
            lambda: bed.get("c", "a") and packets, "the tunnel carries packets", ignoring=API_ERRORS
        )
        assert bed.get("c", "a", "/collected")
        copies = await containing(packets, b"/collected")
    assert {segment(copy[8:]).destination for copy in copies} == {(bed.pods["a"].ips[0], HTTP)}


async def test_traffic_passes_through_suricata(bed: Bed, tmp_path: Path) -> None:
    """The rule matches only if Suricata can pair both directions of the Service connection."""
    rule = 'reject http any any -> any any (flow:established; http.uri; content:"/secret"; sid:1;)'
    with veth(bed.lab, "ips-out", "ips-in"):
        await bed.apply("a", {"device": {"name": "ips-out"}}, TAP)
        await bed.realized()
        assert not bed.get("a", "b", timeout=1)
        with suricata(bed.lab, tmp_path, "ips-in", "tc-tap", rule):
            await eventually(
                lambda: bed.get("a", "b", timeout=2),
                "Suricata forwards packets",
                timeout=120,
                ignoring=API_ERRORS,
            )
            for source, server in ("ab", "ac", "ba", "ca"):
                with connect(bed.pods[source], bed.services[server]["clusterIP"], 80) as sock:
                    assert answered(sock, "POST /", body=os.urandom(20_000))
                    assert not answered(sock, "GET /secret")


async def test_a_redirect_drops_while_its_device_is_missing(bed: Bed) -> None:
    await bed.apply("a", {"device": {"name": "late-out"}}, {"device": {"name": "late-back"}})
    await bed.event("test", "PortUnavailable", "device late-out on Node node-1: it does not exist")
    for _ in range(2):
        await bed.realized(usable=False)
        assert not bed.get("a", "b", timeout=0.5)
        assert not bed.get("c", "a", timeout=0.5)
        assert bed.get("c", "b")
        with veth(bed.lab, "late-out", "late-back"):
            await bed.realized()
            assert bed.get("a", "b")


@ACTIONS
async def test_damaged_ports_and_devices_are_repaired(bed: Bed, ports: Any, device: str) -> None:
    def is_captured() -> bool:
        with receiving(packet_socket(bed.lab, device)) as frames:
            return bed.get("a", "b", "/repaired", timeout=2) and any(b"/repaired" in each for each in frames)

    await bed.apply("a", *ports)
    await bed.realized()
    damages = ["ovs-vsctl del-port {}", "ip link set {} down"]
    if device == "tc-tap":
        damages.append("ip link delete {}")
    for damage in damages:
        bed.lab.run_on_node(NODE, damage.format(device).split())
        await eventually(is_captured, damage, timeout=90, ignoring=OSError, in_thread=True)


async def test_the_changed_options_of_a_tunnel_are_restored(bed: Bed) -> None:
    await bed.apply("a", {"gre": {"remoteIP": "192.0.2.9", "key": 7}})
    await bed.realized()
    (port,) = bed.ports()
    bed.lab.run_on_node(NODE, ["ovs-vsctl", "set", "Interface", port, "options:key=8"])
    get = ["ovs-vsctl", "--if-exists", "get", "Interface", port, "options:key"]
    await eventually(lambda: bed.lab.run_on_node(NODE, get).stdout.strip(), equals='"7"', timeout=90)


async def test_a_live_traceflow_does_not_bypass_a_redirect(bed: Bed) -> None:
    await bed.apply("a", OUT, BACK, direction="Ingress")
    await bed.realized()
    spec = {"liveTraffic": True, "timeout": 200, "destination": {"namespace": "x", "pod": "a"}}
    head = {"apiVersion": TRACEFLOWS.api_version, "kind": "Traceflow", "metadata": {"name": "live"}}
    await bed.client.create(TRACEFLOWS.path(), head | {"spec": spec})
    sent = 0

    async def traced() -> bool:
        nonlocal sent
        with bed.udp("c") as sender, bed.udp("a") as listener:
            sender.sendto(b"traced", listener.getsockname())
            sent += listener.recv(100) == b"traced"
        return b'"Succeeded"' in await bed.client.get(TRACEFLOWS.path("live"))

    with receiving(packet_socket(bed.lab, "tc-back")) as frames:
        await eventually(traced, "the Traceflow has caught a packet", timeout=90, ignoring=API_ERRORS)
        await containing(frames, b"traced", sent)
    await bed.client.request("DELETE", TRACEFLOWS.path("live"))


async def test_the_oldest_object_wins_on_every_node(bed: Bed) -> None:
    async def applies(direction: str) -> None:
        await eventually(
            lambda: (
                [each["direction"] for node in ("node-1", "node-2") for each in bed.bindings(node)]
                == [direction] * 2
            ),
            f"both Nodes mirror {direction}",
        )

    await bed.apply("z", TAP, name="first", direction="Ingress")
    await bed.apply("ab", TAP, name="second", direction="Egress")
    await applies("Egress")
    applied_to = policy("ingress", "ab", [])["spec"]["appliedTo"][0]
    await bed.client.patch(TRAFFIC_CONTROLS.path("first"), {"spec": {"appliedTo": applied_to}})
    await applies("Ingress")
    await bed.event("second", "Overruled", "overruled by first for Pods on Node node-2")
    await bed.client.request("DELETE", TRAFFIC_CONTROLS.path("first"))
    await applies("Egress")


async def test_ports_that_would_harm_the_node_are_rejected(bed: Bed) -> None:
    bed.lab.run_on_node(NODE, ["ip", "address", "add", "192.0.2.1/32", "dev", "tc-out"])
    for target, reason, text in (
        (OUT, "PortUnavailable", "it has an IP address"),
        ({"ovsInternal": {"name": "tc-back"}}, "PortUnavailable", "a device of that name exists"),
        ({"device": {"name": "antrea-gw0"}}, "PortUnavailable", "Antrea uses it"),
        ({"geneve": {"remoteIP": (await bed.node_ips("node-2"))[0]}}, "PortUnavailable", "Node node-2 would"),
        ({"device": {"name": "../all"}}, "InvalidSpec", "spec.targetPort.device.name"),
    ):
        await bed.apply("a", target)
        await bed.event("test", reason, text)
        assert bed.ports() == []
        assert bed.get("a", "b")
        await bed.clear()


async def test_a_new_pod_is_redirected_from_its_start_and_until_its_label_changes(bed: Bed) -> None:
    await bed.apply("n", OUT, action="Redirect")
    await bed.event("test", "InvalidSpec", "a Redirect needs spec.returnPort")
    await Applier(bed.client).apply(pods.pod("x/n", {"pod": "n"}, node=NODE))
    started = await bed.lab.wait_pods_ready(bed.client, ["x/n"], timeout=120)
    bed.pods = bed.pods | {pod.name: pod for pod in started}
    assert not bed.get("n", "c", timeout=0.5)
    await bed.client.patch(PODS.path("n", "x"), {"metadata": {"labels": {"pod": "other"}}})
    await bed.realized(0)
    assert bed.get("n", "c")


async def test_a_redirected_connection_is_logged_once(bed: Bed) -> None:
    logged = policy("egress", "a", [], enableLogging=True)
    del logged["spec"]["egress"][0]["l7Protocols"]
    await enforce(bed.client, logged)
    await bed.apply("a", OUT, BACK)
    await bed.realized()
    with bed.udp("a") as sender, bed.udp("c") as first, bed.udp("c") as second:
        for listener in (first, second):
            sender.sendto(b"logged", listener.getsockname())
            listener.recv(100)
        one, other = (" {} {} ".format(*each.getsockname()) for each in (first, second))
    log = bed.lab.directory.node(NODE).log / "networkpolicy/np.log"
    await eventually(lambda: log.exists() and other in log.read_text(), "the second datagram is logged")
    [line] = [line for line in log.read_text().splitlines() if one in line]
    assert "packets in" not in line


@pytest.mark.skipif(not shutil.which("kubectl"), reason="kubectl is not installed")
def test_the_example_of_the_docs(lab: Lab, tmp_path: Path) -> None:
    printed = LabReader(tmp_path, lab).follow("tasks/traffic-control.md")
    assert re.search(r"RX: .*\n +[1-9]", printed)


async def test_tap_devices_have_no_checksum_offload_after_an_ovs_restart(bed: Bed) -> None:
    """OVS 3.5 turns it on at each start."""

    def run(*command: str) -> str:
        return bed.lab.run_on_node(NODE, command).stdout

    await bed.apply("a", TAP)
    await bed.realized()
    taps = run("ovs-vsctl", "--bare", "--columns=name", "find", "Interface", "type=internal").split()
    taps.remove("br-phy")  # the lab's stand-in for a physical interface
    assert {"antrea-gw0", "antrea-underlay", "tc-tap"} <= set(taps)
    kill_and_wait(bed.lab, f"{NODE}/ovs-vswitchd")
    await eventually(lambda: bed.get("a", "b", timeout=1), "the flows are back", timeout=120)
    await eventually(
        lambda: [tap for tap in taps if "tx-checksumming: off" not in run("ethtool", "-k", tap)], equals=[]
    )
    with inside(str(bed.lab.node_netns(NODE))):
        socket.create_connection((bed.pods["b"].ips[0], HTTP), PATIENCE).close()


async def test_a_restarted_agent_changes_no_flow(bed: Bed) -> None:
    await bed.apply("a", OUT, BACK)
    await bed.apply("c", TAP, name="mirror")
    await bed.realized(2)
    await wait_until_flows_settle(bed.lab, NODE)
    log = bed.lab.directory.node(NODE).log / "antrea-agent.log"
    start = len(log.read_text())
    bed.lab.kill(AGENT)
    [sent] = await eventually(
        lambda: re.findall("has been synchronized: (.*)", log.read_text()[start:]),
        "the agent has started",
        timeout=120,
    )
    assert "added=0, modified=0, deleted=0" in sent
    assert bed.get("a", "c")


async def test_a_redirect_is_restored_without_the_kubernetes_api(bed: Bed) -> None:
    await bed.apply("a", OUT, BACK)
    await bed.realized()
    bed.lab.stop_process(AGENT)
    bed.lab.stop_process("api")
    try:
        bed.lab.stop_process(f"{NODE}/ovs-vswitchd", grace=0)
        bed.lab.start_process(f"{NODE}/ovs-vswitchd")
        with receiving(packet_socket(bed.lab, "tc-back")) as frames:
            bed.lab.start_process(AGENT)
            await eventually(
                lambda: bed.get("a", "c", "/restored", timeout=1),
                "the flows are back",
                timeout=120,
                ignoring=API_ERRORS,
            )
            await containing(frames, b"/restored")
    finally:
        bed.lab.start_process("api")
        await eventually(
            lambda: bed.client.get(TRAFFIC_CONTROLS.path()),
            "the API is back",
            timeout=120,
            ignoring=API_ERRORS,
        )
