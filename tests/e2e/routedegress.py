"""Checks of Egress with noEncap and hybrid, for both datapaths.

They need a dual-stack lab in which Nodes 1 and 3 share a subnet, and Node 2 is behind a router.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

from client.resources import EGRESSES, GROUP_EVENTS, PODS
from lab import pods
from lab.addressing import OUTSIDE, routers
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns
from tests.e2e.egress_lists import LOST, sources
from tests.e2e.handover import TCP, TIMEOUT, UDP, MovingEgress, is_readable
from tests.e2e.requests import run
from tests.e2e.strictegress import assert_tools_show_the_drop
from tests.support.connectivity import dropping, status, wait_until_all_pass
from tests.support.kubeproxy import kube_proxy_in_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

MTU, TUNNEL_MTU = 1600, 1530
_IP_MTU = 14
_FIREWALL = """table inet rejecting { chain forward { type filter hook forward priority -1;
    tcp dport 7 reject with tcp reset; udp dport 7 reject with icmpx type admin-prohibited; }; }"""


def route_mtu(pod: LabPod) -> int:
    with inside(pod.netns), socket.socket(socket.AF_INET, UDP) as sock:
        sock.connect((OUTSIDE[4], 9))
        return sock.getsockopt(socket.IPPROTO_IP, _IP_MTU)


def send_stream(sender: socket.socket, receiver: socket.socket) -> None:
    data = os.urandom(300_000)
    for end in (sender, receiver):
        end.settimeout(TIMEOUT)
    with ThreadPoolExecutor() as pool, receiver.makefile("rb") as stream:
        pool.submit(sender.sendall, data)
        assert stream.read(len(data)) == data


def send_datagrams(sender: socket.socket, receiver: socket.socket) -> None:
    """Send one that fills the interface's MTU, and a larger one. The server may have to learn the MTU."""

    def arrives(data: bytes) -> bool:
        with suppress(OSError):  # the ICMP error for the previous attempt
            sender.send(data)
        while is_readable(receiver):
            if receiver.recv(8000) == data:
                return True
        return False

    for size in (MTU - (28 if sender.family == socket.AF_INET else 48), 4000):
        wait_until(lambda size=size: arrives(os.urandom(size)), lambda: sender, timeout=30)


def transfer(egress: MovingEgress, kind: int) -> None:
    send = send_stream if kind == TCP else send_datagrams
    for pod, server in egress.connect(kind):
        send(pod, server)
        send(server, pod)
        # The server is also the lab's router, and would apply an MTU that it has learned to tunnel packets.
        for version in (4, 6):
            run(str(netns.path_of(egress.lab.directory.control_netns)), f"ip -{version} route flush cache")


def _check_mtu_follows_selection(egress: MovingEgress) -> None:
    labels = {"default/new-selected": {"app": egress.name}, "default/new-other": {}}
    egress.apply([pods.pod(key, own, node="node-3") for key, own in labels.items()])
    ready = egress.call(lambda client: egress.lab.wait_pods_ready(client, list(labels), TIMEOUT))
    new = {pod.name: pod for pod in ready}
    assert {name: route_mtu(pod) for name, pod in new.items()} == {
        "new-selected": TUNNEL_MTU,
        "new-other": MTU,
    }
    unselect = {"metadata": {"labels": {"app": None}}}
    egress.call(lambda client: client.patch(PODS.path("new-selected", "default"), unselect))
    wait_until(lambda: route_mtu(new["new-selected"]), equals=MTU, timeout=TIMEOUT)


def check_egress(lab: Lab, enable: Callable[[], None]) -> None:
    """The agents start without Egress, and so without a tunnel, until ``enable`` is called."""
    with MovingEgress(lab, "routed", ["172.31.0.150", "fd00:31::150"]) as egress:
        keys = {f"default/old-{node}": node for node in ("node-2", "node-3")}
        egress.apply([pods.pod(key, {"app": egress.name}, node=node) for key, node in keys.items()])
        old = egress.call(lambda client: lab.wait_pods_ready(client, list(keys), TIMEOUT))
        assert {route_mtu(pod) for pod in old} == {MTU}
        enable()
        assert {route_mtu(pod) for pod in old} == {MTU}
        egress.create("node-1")
        egress.pods += old
        wait_until(lambda: {route_mtu(pod) for pod in egress.pods}, equals={TUNNEL_MTU}, timeout=TIMEOUT)
        _check_mtu_follows_selection(egress)
        transfer(egress, TCP)
        transfer(egress, UDP)
        with egress.connections_survive():
            egress.move_to("node-3")

        # TCP also works for a Pod whose routes have no limit.
        egress.pods = [pod for pod in old if pod.node == "node-2"]
        for gateway in ("10.10.2.1", "fd00:10:10:2::1"):
            run(egress.pods[0].netns, f"ip route replace default via {gateway}")
        assert route_mtu(egress.pods[0]) == MTU
        transfer(egress, TCP)


def check_tunnel_is_probed(lab: Lab) -> None:
    """With noEncap, only the Egress uses the tunnel. Node 2's firewall allows its port only to Nodes."""
    ipv4, ipv6 = "172.31.0.152", "fd00:31::152"
    lost = "probes are lost in the Geneve tunnel (UDP port 6081)."
    expected = [
        f"Pods on {node} cannot reach the Egress IP {ip} on node-1: all {family} {lost}"
        for node, ip, family in (("node-2", ipv4, "IPv4"), ("node-3", ipv4, "IPv4"), ("node-3", ipv6, "IPv6"))
    ]
    with ExitStack() as firewall:
        with MovingEgress(lab, "probed", [ipv4, ipv6]) as egress:
            egress.create("node-1")
            wait_until_all_pass(lab, 3, 16)
            firewall.enter_context(dropping(lab, u2=f"ip daddr {ipv4} udp dport 6081", u3="udp dport 6081"))
            wait_until(lambda: status(lab)[1], equals=expected, timeout=120, interval=5)
        wait_until_all_pass(lab, 3, 12)


def _error_of(pod: LabPod, address: str, port: int, kind: int, size: int = 1) -> int | None:
    """Return the error that a new connection's first packet causes, or None if there is no response."""
    with inside(pod.netns):
        sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    with sock:
        sock.settimeout(stretched(2))
        try:
            sock.connect((address, port))
            sock.send(bytes(size))
            sock.recv(1)
        except OSError as error:
            return error.errno
    return 0


def check_packets_of_the_egress_node(lab: Lab) -> None:
    """Node 1 has the Egress IPs, a narrow route and a firewall. Node 3 has the Pod and runs kube-proxy."""
    node = str(lab.node_netns("node-1"))
    with MovingEgress(lab, "narrow", ["172.31.0.152", "fd00:31::152"]) as egress:
        egress.enter_context(kube_proxy_in_lab(lab, "node-3"))
        egress.create("node-1")
        pod = next(pod for pod in egress.pods if pod.node == "node-3")
        run(node, f"nft '{_FIREWALL}'")
        egress.callback(run, node, "nft delete table inet rejecting")
        for version, egress_ip, router in zip((4, 6), egress.addresses, routers(0, "dual"), strict=True):
            server, flush = OUTSIDE[version], f"ip -{version} route flush cache"
            run(node, f"ip route add {server} via {router.partition('/')[0]} mtu lock 1300")
            egress.callback(run, node, f"ip route del {server}")
            send_stream(*egress.connect_from(pod, server, TCP, fresh_port()))
            run(pod.netns, flush)
            for packet, error in (
                ((server, 80, UDP, 1400), errno.EMSGSIZE),
                ((server, 7, UDP), errno.EHOSTUNREACH if version == 4 else errno.EACCES),
                ((server, 7, TCP), errno.ECONNREFUSED),
                ((egress_ip, 7, TCP), errno.ECONNREFUSED),
            ):
                wait_until(partial(_error_of, pod, *packet), equals=error, timeout=20)


def _check_strict_drop(egress: MovingEgress) -> None:
    pod, path = next(pod for pod in egress.pods if pod.node == "node-3"), EGRESSES.path(egress.egresses[0])

    def is_dropped() -> bool:
        return sources(pod, OUTSIDE.values()) == {LOST}

    wait_until(lambda: not is_dropped(), timeout=TIMEOUT)
    egress.call(lambda client: client.patch(path, {"spec": {"strictEnforcement": True}}))
    wait_until(is_dropped, timeout=TIMEOUT)
    assert_tools_show_the_drop(egress, egress.egresses[0], pod)
    warning = "The Egress drops the traffic of Pods on Node node-3"
    wait_until(lambda: warning in str(egress.get(GROUP_EVENTS.path())), timeout=TIMEOUT)
    with inside(pod.netns):
        socket.create_connection((egress.pods[1].ip(4), 80), TIMEOUT).close()
    blocks = [{"cidr": "0.0.0.0/0", "except": [f"{OUTSIDE[4]}/32"]}]
    egress.call(lambda client: client.patch(path, {"spec": {"destinations": blocks}}))
    wait_until(lambda: LOST not in sources(pod, OUTSIDE.values()), timeout=TIMEOUT)


def check_node_without_tunnel(lab: Lab, reason: str) -> None:
    """Another program has the tunnel's port on Node 3 when its agent starts."""
    agent = "node-3/antrea-agent"
    with MovingEgress(lab, "untunneled", ["172.31.0.151"]) as egress:

        def status() -> str:
            return str(egress.call(lambda client: client.get(EGRESSES.path(egress.egresses[0]))))

        egress.create("node-3")
        lab.stop_process(agent)
        lab.run_on_node("node-3", ["ovs-vsctl", "del-port", "antrea-tun0"], TIMEOUT)
        with inside(lab.node_netns("node-3")):
            other = socket.socket(socket.AF_INET, UDP)
        with other:
            wait_until(lambda: other.bind(("", 6081)) is None, ignoring=(OSError,), timeout=30)
            lab.start_process(agent)
            wait_until(lambda: reason in status(), status, timeout=120)
            egress.apply([pods.pod("default/late", {}, node="node-3")])
            (late,) = egress.call(lambda client: lab.wait_pods_ready(client, ["default/late"], TIMEOUT))
            assert route_mtu(late) == MTU
            with inside(late.netns):
                socket.create_connection((egress.pods[1].ip(4), 80), TIMEOUT).close()
            egress.select("node-1", "node-3")
            egress.wait_at("node-1")
            _check_strict_drop(egress)
        lab.stop_process(agent)
        lab.start_process(agent)
        egress.move_to("node-3")
