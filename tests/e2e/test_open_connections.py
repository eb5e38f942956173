"""Connections that stay open while the cluster changes. The kernel tier runs most of these tests too."""

from __future__ import annotations

import itertools
import socket
import struct
from contextlib import nullcontext, suppress
from ipaddress import ip_address

import pytest

from client.resources import CLUSTER_POLICIES, EGRESSES
from lab.nodes import sctp
from tests.e2e.connections import (
    END,
    NODE_1,
    NODE_2,
    SERVERS,
    SERVICES,
    Cluster,
    assert_ended,
    assert_reset,
    exchange,
    passing,
    wait_for_answers,
    wait_for_scan,
)
from tests.e2e.handover import TCP, TIMEOUT, UDP, document, is_readable, selecting
from tests.e2e.test_restarts import kill_and_wait, wait_until_connections_are_known
from tests.support.lab import agent_get, running_lab
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("open-connections"), pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def lab():
    with running_lab("open", family="dual", proxy_all=True) as made:
        yield made


@pytest.fixture
def cluster(lab):
    def crashes():
        return sum(int(lab.process(f"{node}/ovs-vswitchd")["restarts"]) for node in lab.directory.nodes())

    before = crashes()
    with Cluster(lab, f"open{fresh_port()}") as made:
        yield made
    assert crashes() == before + made.kills


def test_affinity_ends_when_the_service_drops_an_endpoint_that_another_service_keeps(cluster):
    client, blue, green = cluster.add_pods(client="node-1", blue="node-2", green="node-1")
    cluster.service("blue", selector=blue.labels)
    ips = cluster.service("live", selector=blue.labels, sessionAffinity="ClientIP")["clusterIPs"]
    clients = [lambda ip=ip: cluster.fresh(client, ip) for ip in ips]
    clients += [cluster.steady(client, ip) for ip in ips]
    wait_for_answers(clients, blue.name)

    cluster.call(lambda api: api.patch(f"{SERVICES}/live", {"spec": {"selector": green.labels}}))

    wait_for_answers(clients, green.name)


@pytest.mark.parametrize("agent", ["running", "stopped"])
def test_udp_client_that_starts_before_its_service_is_served(cluster, agent):
    client, server = cluster.add_pods(client="node-1", server="node-2")
    spec = cluster.service("late", selector=server.labels, type="NodePort")
    node_port = spec["ports"][1]["nodePort"]
    cluster.call(lambda api: api.delete(f"{SERVICES}/late"))
    clients = [cluster.steady(place, ip) for place in (client, "node-1") for ip in spec["clusterIPs"]]
    clients += [cluster.steady(place, ip, node_port) for place in (client, "outside") for ip in NODE_1]
    wait_for_answers(clients, "")

    with cluster.without_agent("node-1") if agent == "stopped" else nullcontext():
        cluster.service("late", **spec)

    wait_for_answers(clients, server.name)


def test_udp_client_whose_datagram_the_host_routed_to_its_new_service_is_served(cluster):
    """That happens while the datapath's cache still sends the Pod's packets to the gateway."""
    client, server = cluster.add_pods(client="node-1", server="node-1")
    ip, port = cluster.service("detour", selector=server.labels)["clusterIPs"][0], fresh_port()
    wait_for_answers([cluster.steady(place, ip) for place in (client, "node-1")], server.name)
    with cluster.socket("node-1", ip, UDP) as host:
        host.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        host.bind((client.ips[0], port))
        host.sendto(b"?\n", (ip, 80))

    wait_for_scan(cluster, client, server)

    sock = cluster.socket(client, ip, UDP)
    sock.bind(("", port))
    sock.connect((ip, 80))  # so that it ignores replies from another port
    wait_until(lambda: sock.send(b"?\n") and is_readable(sock), timeout=TIMEOUT)


def test_unanswered_tcp_attempt_reaches_the_endpoint_that_replaces_a_dead_one(cluster):
    client, dead, alive = cluster.add_pods(client="node-1", dead="node-2", alive="node-2")
    ips = cluster.service("retry")["clusterIPs"]
    cluster.endpoints("retry", 80, (dead, {"ready": True}))
    wait_for_answers([lambda ip=ip: cluster.fresh(client, ip) for ip in ips], dead.name)
    deny = {"priority": 1, "appliedTo": [{"podSelector": {"matchLabels": dead.labels}}]}
    cluster.policy("NetworkPolicy", "dead", {}, **deny, ingress=[{"action": "Drop"}])
    wait_for_answers([lambda ip=ip: cluster.fresh(client, ip) for ip in ips], "")
    attempts = [cluster.socket(client, ip, TCP) for ip in ips]
    for sock, ip in zip(attempts, ips, strict=True):
        sock.setblocking(False)
        sock.connect_ex((ip, 80))

    cluster.endpoints("retry", 80, (alive, {"ready": True}))

    for sock in attempts:
        sock.settimeout(TIMEOUT)
        sock.send(b"?\n")
        assert sock.recv(100).decode().strip() == alive.key


@pytest.mark.parametrize("agent", ["running", "stopped"])
def test_connections_continue_to_a_terminating_endpoint_and_end_after_it_has_failed(cluster, agent):
    client, old, new = cluster.add_pods(client="node-1", old="node-2", new="node-2")
    port = fresh_port()
    ips = cluster.service("rolling", port)["clusterIPs"]
    cluster.endpoints("rolling", port, (old, {"ready": True}))
    pairs = [cluster.open(client, old, ip, kind, port) for ip in ips for kind in (TCP, UDP)]

    cluster.endpoints("rolling", port, (old, {"ready": False, "terminating": True}), (new, {"ready": True}))
    wait_for_scan(cluster, client, new)
    exchange(pairs)

    cluster.endpoints("rolling", port, (old, {"ready": False, "serving": False}), (new, {"ready": True}))
    wait_for_scan(cluster, client, new)
    streams = [pair for pair in pairs if pair[0].type == TCP]
    exchange(streams)

    with cluster.without_agent("node-1") if agent == "stopped" else nullcontext():
        cluster.endpoints("rolling", port, (new, {"ready": True}))
    for sock, _ in streams:
        assert_reset(sock)


def test_tcp_connection_continues_when_a_healthy_endpoint_leaves_its_service(cluster):
    client, old, new = cluster.add_pods(client="node-1", old="node-2", new="node-2")
    port = fresh_port()
    ips = cluster.service("switch", port)["clusterIPs"]
    cluster.endpoints("switch", port, (old, {"ready": True}))
    pairs = [cluster.open(client, old, ip, TCP, port) for ip in ips]

    cluster.endpoints("switch", port, (new, {"ready": True}))
    wait_for_scan(cluster, client, new)

    exchange(pairs)


def test_open_flows_follow_the_egress_that_applies(cluster):
    near, far = cluster.add_pods(near="node-1", far="node-2")
    addresses = {"a": ("172.31.0.170", "fd00:31::170"), "b": ("172.31.0.171", "fd00:31::171")}
    ranges = [{"start": ip, "end": ip} for ips in addresses.values() for ip in ips]
    cluster.apply([document("ExternalIPPool", cluster.name, {"ipRanges": ranges, **selecting("node-1")})])
    clients = {pod.node: [cluster.steady(pod, ip) for ip in SERVERS] for pod in (near, far)}

    def wait_until_seen_as(node, ips):
        for ask, ip in zip(clients[node], ips, strict=True):
            wait_for_answers([ask], ip)

    wait_until_seen_as("node-1", NODE_1)
    for name, ips in addresses.items():
        for version, ip in zip((4, 6), ips, strict=True):
            spec = {"appliedTo": {"podSelector": {"matchLabels": {"egress": name}}}, "egressIP": ip}
            cluster.apply([document("Egress", f"{name}{version}", spec | {"externalIPPool": cluster.name})])

    kept, taken_over = ([cluster.open(pod, "outside", ip, TCP) for ip in SERVERS] for pod in (near, far))
    kept += [cluster.open(far, near, ip, TCP) for ip in near.ips]

    def select(name):
        """Select both Pods, and return new connections of theirs."""
        for pod, own in ((near, NODE_1), (far, NODE_2)):
            cluster.label(pod, egress=name)
            wait_until_seen_as(pod.node, addresses.get(name, own))
        return [cluster.open(pod, "outside", ip, TCP) for pod in (near, far) for ip in SERVERS]

    first = select("a")
    assert_ended(taken_over)
    second = select("b")
    assert_ended(first)
    with cluster.without_agent("node-2"):
        pass
    wait_for_scan(cluster, far, near)
    exchange(kept + second)

    select(None)
    assert_ended(second)

    last = select("a")
    with cluster.without_agent("node-1"), cluster.without_agent("node-2"):
        for name in ("a4", "a6"):
            cluster.call(lambda api, name=name: api.delete(EGRESSES.path(name)))
    wait_until_seen_as("node-1", NODE_1)
    assert_ended(last)


def test_peers_of_a_deleted_pod_are_reset_and_its_successor_inherits_nothing(cluster):
    near, far, old = cluster.add_pods(near="node-1", far="node-2", old="node-1")
    selector = {"podSelector": {"matchLabels": old.labels}}
    only_old = {"podSelector": {"matchLabels": far.labels}, "ingress": [{"from": [selector]}]}
    closed = {"podSelector": {"matchLabels": {cluster.name: "closed"}}, "policyTypes": ["Ingress"]}
    for name, spec in (("only-old", only_old), ("closed", closed)):
        cluster.apply([document("NetworkPolicy", name, spec) | {"apiVersion": "networking.k8s.io/v1"}])
    ends = list(itertools.product((near, far), old.ips))
    streams = [cluster.open(client, old, ip, TCP) for client, ip in ends]
    inbound = [cluster.open(client, old, ip, UDP) for client, ip in ends]
    outbound = [cluster.open(old, far, ip, UDP) for ip in far.ips]
    names = {
        sock: (sock.getsockname()[:2], sock.getpeername()[:2]) for pair in inbound + outbound for sock in pair
    }

    cluster.delete_pod(old)
    for sock, _ in streams:
        assert_reset(sock)

    node = cluster.lab.directory.node("node-1")
    wait_until(lambda: not list(node.cni.rglob(old.ips[0])), "the address is released", timeout=TIMEOUT)
    with cluster.without_agent("node-1"):
        (node.run / "fresh-addresses.json").unlink(missing_ok=True)
        (node.state / "used-addresses.json").unlink(missing_ok=True)
        for path, ip in zip(sorted(node.cni.rglob("last_reserved_ip.*")), old.ips, strict=True):
            path.write_text(str(ip_address(ip) - 1))
    (new,) = cluster.add_pods(closed="node-1")
    assert new.ips == old.ips

    def successor(sock):
        own, peer = names[sock]
        replacement = cluster.socket(new, own[0], UDP)
        replacement.bind(own)
        replacement.connect(peer)
        return replacement

    inherited = [(client, successor(server)) for client, server in inbound]
    inherited += [(successor(client), server) for client, server in outbound]
    for client, _ in inherited:
        with suppress(OSError):
            client.send(b"inherit")
    assert not [server for _, server in inherited if is_readable(server)]


def ping(sock, ip, sequence):
    """Send an echo request with the socket's one ID, and return whether a reply arrives."""
    sock.sendto(struct.pack("!BBHHH", 128 if ":" in ip else 8, 0, 0, 0, sequence), (ip, 0))
    while is_readable(sock):
        if sock.recv(100)[6:8] == sequence.to_bytes(2):
            return True
    return False


def test_quarantine_ends_the_connections_that_it_denies_and_no_others(cluster):
    suspect, near, far, forensics = cluster.add_pods(
        suspect="node-1", near="node-1", far="node-2", forensics="node-2"
    )
    port = fresh_port()
    spec = cluster.service("suspect", port, selector=suspect.labels, type="NodePort")
    node_ports = {TCP: spec["ports"][0]["nodePort"], UDP: spec["ports"][1]["nodePort"]}
    backend = cluster.service("backend", port, selector=far.labels)["clusterIPs"]
    denied, kept = [], []
    for family, kind in itertools.product((0, 1), (TCP, UDP)):
        own = suspect.ips[family]
        for peer in (near, far):
            denied += [
                cluster.open(peer, suspect, own, kind),
                cluster.open(suspect, peer, peer.ips[family], kind),
            ]
        denied.append(cluster.open(suspect, "outside", SERVERS[family], kind))
        denied.append(cluster.open(suspect, far, backend[family], kind, port))
        denied.append(cluster.open(far, suspect, spec["clusterIPs"][family], kind, port))
        denied.append(cluster.open("outside", suspect, NODE_1[family], kind, node_ports[kind], port))
        kept += [cluster.open(client, suspect, own, kind) for client in (forensics, "node-1")]
        kept.append(cluster.open(near, far, far.ips[family], kind))
    with inside(suspect.netns), open("/proc/sys/net/ipv4/ping_group_range", "w") as groups:
        groups.write("0 0")
    pings = {ip: cluster.socket(suspect, ip, UDP, 58 if ":" in ip else 1) for ip in far.ips}
    sequence = itertools.count(1)
    assert all(ping(sock, ip, next(sequence)) for ip, sock in pings.items())
    rules = {
        "priority": 1,
        "tier": "emergency",
        "appliedTo": [{"podSelector": {"matchLabels": {"quarantine": "yes"}}}],
        "ingress": [
            {"action": "Allow", "from": [{"podSelector": {"matchLabels": forensics.labels}}]},
            {"action": "Drop"},
        ],
        "egress": [{"action": "Drop"}],
    }

    cluster.policy("ClusterNetworkPolicy", cluster.name, {}, **rules)
    cluster.label(suspect, quarantine="yes")
    wait_for_answers([lambda: cluster.fresh(near, suspect.ips[0])], "")
    wait_for_scan(cluster, near, far)
    exchange(denied + kept)

    cluster.policy("ClusterNetworkPolicy", cluster.name, END, **rules)
    assert_ended(denied)
    for client, server in denied:
        if client.type == TCP:
            assert_reset(server)
    assert not any(ping(sock, ip, next(sequence)) for ip, sock in pings.items())
    exchange(kept)

    with cluster.without_agent("node-1"):
        datagrams = [pair for pair in denied if pair[0].type == UDP]
        assert passing(datagrams) == set()
    wait_for_scan(cluster, near, far)
    assert passing(datagrams) == set()

    cluster.label(suspect, quarantine=None)
    for ip, sock in pings.items():
        wait_until(lambda ip=ip, sock=sock: ping(sock, ip, next(sequence)), timeout=TIMEOUT)
    exchange(datagrams + kept)


def test_a_quarantine_is_not_realized_while_its_node_has_not_confirmed_a_label(cluster):
    first, second = cluster.add_pods(first="node-1", second="node-1")
    cluster.label(first, waiting="true")
    deny = {"appliedTo": [{"podSelector": {"matchLabels": {"waiting": "true"}}}], "priority": 1}
    cluster.policy("ClusterNetworkPolicy", "waiting", END, **deny, ingress=[{"action": "Drop"}])

    def status():
        found = cluster.get(CLUSTER_POLICIES.path("waiting")).get("status", {})
        return found.get("phase"), found.get("currentNodesRealized", 0)

    wait_until(status, equals=("Realized", 1))
    with cluster.without_agent("node-1"):
        cluster.label(second, waiting="true")
        wait_until(status, equals=("Realizing", 0))
    wait_until(status, equals=("Realized", 1))


def test_kubernetes_policy_ends_only_the_connections_in_its_direction(cluster):
    server, peer = cluster.add_pods(server="node-1", peer="node-2")
    ends = list(itertools.product((0, 1), (TCP, UDP)))
    inbound = [cluster.open(peer, server, server.ips[family], kind) for family, kind in ends]
    outbound = [cluster.open(server, peer, peer.ips[family], kind) for family, kind in ends]
    isolation = document("NetworkPolicy", cluster.name, {"podSelector": {"matchLabels": server.labels}})
    isolation["metadata"]["annotations"] = END

    cluster.apply([isolation | {"apiVersion": "networking.k8s.io/v1"}])

    assert_ended(inbound)
    exchange(outbound)


def test_a_firewall_flush_is_reported_on_a_node_without_policies(cluster):
    def is_reported():
        return "tunnel-guard-gap" in agent_get(cluster.lab, "node-2", "/metrics")

    assert not is_reported()
    cluster.lab.run_on_node("node-2", ["nft", "delete table inet antrea"])
    wait_until(is_reported)
    wait_until(lambda: "antrea\n" in cluster.lab.run_on_node("node-2", ["nft", "list tables"]).stdout)


def test_restored_entries_of_the_userspace_datapath_stay_valid_or_ended(cluster):
    client, old, new, closed = cluster.add_pods(client="node-1", old="node-2", new="node-2", closed="node-1")
    port = fresh_port()
    ips = cluster.service("restored", port)["clusterIPs"]
    cluster.endpoints("restored", port, (old, {"ready": True}))
    idle = [cluster.open(client, old, ip, TCP, port) for ip in ips]
    inbound = cluster.service("closed", port, selector=closed.labels)["clusterIPs"]
    ended = [cluster.open(client, closed, ip, UDP, port) for ip in inbound]
    later = [cluster.open(old, client, ip, TCP) for ip in client.ips]
    deny = {"priority": 1, "ingress": [{"action": "Drop"}]}
    cluster.policy(
        "NetworkPolicy", "first", END, **deny, appliedTo=[{"podSelector": {"matchLabels": closed.labels}}]
    )
    assert_ended(ended)
    wait_until_connections_are_known(cluster.lab, "node-1")

    cluster.kills += 1
    kill_and_wait(cluster.lab, "node-1/ovs-vswitchd")
    cluster.endpoints("restored", port, (new, {"ready": True}))
    wait_for_scan(cluster, client, new)

    assert passing([pair[::-1] for pair in ended]) == set()
    exchange(pair[::-1] for pair in idle)
    cluster.policy(
        "NetworkPolicy", "second", END, **deny, appliedTo=[{"podSelector": {"matchLabels": client.labels}}]
    )
    assert_ended(later)


def test_quarantine_stops_the_replies_of_an_sctp_server_on_the_userspace_datapath(cluster):
    server, client = cluster.add_pods(server="node-1", client="node-2")
    ends = [
        [cluster.socket(pod, ip, socket.SOCK_RAW, sctp.PROTOCOL) for pod in (client, server)]
        for ip in server.ips
    ]
    tags = itertools.count(1)

    def arrives(sender, receiver, ip, ports):
        packet = sctp.encode(sctp.Packet(*ports, 0, sctp.INIT_ACK, next(tags)))
        sender.sendto(packet, (ip, 0))
        while is_readable(receiver):
            if receiver.recv(200).endswith(packet):
                return True
        return False

    def replies():
        return [arrives(*pair[::-1], ip, (7000, 7001)) for pair, ip in zip(ends, client.ips, strict=True)]

    for pair, ip in zip(ends, server.ips, strict=True):
        wait_until(lambda pair=pair, ip=ip: arrives(*pair, ip, (7001, 7000)), timeout=TIMEOUT)
    rules = {"priority": 1, "appliedTo": [{"podSelector": {"matchLabels": server.labels}}]}
    rules |= {direction: [{"action": "Drop"}] for direction in ("ingress", "egress")}
    cluster.policy("NetworkPolicy", cluster.name, {}, **rules)
    wait_for_answers([lambda: cluster.fresh(client, server.ips[0])], "")
    assert replies() == [True, True]

    cluster.policy("NetworkPolicy", cluster.name, END, **rules)

    wait_until(replies, equals=[False, False], timeout=TIMEOUT)
