"""Scenarios for Egresses with several addresses, destinations and strict enforcement, for any kind of lab."""

from __future__ import annotations

import itertools
import socket
from contextlib import suppress
from ipaddress import ip_address

import pytest

from apis.antrea.drops import DropReason
from apis.labels import ZONE_LABEL
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, NODES
from lab import pods
from lab.addressing import OUTSIDE
from lab.nodes import netns, sctp
from tests.e2e.flowlab import outside
from tests.e2e.handover import TCP, TIMEOUT, UDP, MovingEgress, deliver, document, is_readable, selecting
from tests.e2e.requests import run
from tests.e2e.strictegress import explain, trace
from tests.support.drops import counted
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until

LOST = "lost"
PORTS = 4  # so many consecutive source ports cover both shares of two addresses


class ListedEgress(MovingEgress):
    """An Egress with the pools "a" on node-1 and "b" on node-2. Each has one address per family."""

    def __init__(self, lab, name, a, b, subnet=None):
        super().__init__(lab, name, [*a, *b])
        self.egresses, self.ips, self.subnet = [name], {"a": a, "b": b}, subnet
        self.servers = [OUTSIDE[ip_address(ip).version] for ip in a]
        self.applied_to = {"appliedTo": {"podSelector": {"matchLabels": {"app": name}}}}

    def prepare(self):
        """Create the pools, and a Pod on node-1 and node-2."""
        keys = {node: f"default/{self.name}-{node}" for node in ("node-1", "node-2")}
        for (pool, ips), node in zip(self.ips.items(), keys, strict=True):
            spec = {"ipRanges": [{"start": ip, "end": ip} for ip in ips], **selecting(node)}
            spec |= {"subnetInfo": self.subnet} if self.subnet else {}
            self.apply([document("ExternalIPPool", f"{self.name}-{pool}", spec)])
        self.apply([pods.pod(key, {"app": self.name}, node=node) for node, key in keys.items()])
        running = self.call(lambda client: self.lab.wait_pods_ready(client, list(keys.values()), TIMEOUT))
        self.pods = sorted(running, key=lambda pod: pod.node)

    def add_unselected_pod(self, node):
        key = f"default/{self.name}-unselected-{node}"
        self.apply([pods.pod(key, node=node)])
        return self.call(lambda client: self.lab.wait_pods_ready(client, [key], TIMEOUT))[0]

    def lists(self, pools):
        pairs = [(ip, f"{self.name}-{pool}") for pool in pools for ip in self.ips[pool]]
        return {"egressIPs": [ip for ip, _ in pairs], "externalIPPools": [pool for _, pool in pairs]}

    def add(self, name, **spec):
        self.apply([document("Egress", name, self.applied_to | spec)])

    def patch(self, name, **spec):
        self.call(lambda client: client.patch(EGRESSES.path(name), {"spec": spec}))

    def place(self, pool, node):
        path = EXTERNAL_IP_POOLS.path(f"{self.name}-{pool}")
        self.call(lambda client: client.patch(path, {"spec": selecting(node)}))

    def give_each_node_a_zone(self):
        def label(node, zone):
            self.call(
                lambda client: client.patch(NODES.path(node), {"metadata": {"labels": {ZONE_LABEL: zone}}})
            )

        for pod in self.pods:
            label(pod.node, pod.node)
            self.callback(label, pod.node, None)

    def wait_for_status(self, **nodes):
        def assignments():
            entries = self.get(EGRESSES.path(self.name)).get("status", {}).get("assignments", ())
            return {each["egressIP"]: each.get("egressNode") for each in entries}

        expected = {ip: node for pool, node in nodes.items() for ip in self.ips[pool]}
        wait_until(assignments, equals=expected, timeout=TIMEOUT)

    def wait_until_seen_as(self, *pools):
        """Wait until each Pod's new connections use exactly the addresses of its pools, or are all lost."""
        for pod, own in zip(self.pods, pools, strict=False):
            expected = {ip for pool in own for ip in self.ips[pool]} or {LOST}
            wait_until(lambda pod=pod: sources(pod, self.servers), equals=expected, timeout=TIMEOUT)

    def connections(self):
        ends = itertools.product(self.pods, self.servers, (TCP, UDP), range(PORTS))
        return [self.connect_from(pod, server, kind, fresh_port()) for pod, server, kind, _ in ends]


def sources(pod, servers, **options):
    return set(sources_by_port(pod, servers, **options).values())


def sources_by_port(pod, servers, kind=UDP, message=b"?\n", timeout=0.2):
    """Return the source addresses that the outside host sees for several new connections."""
    seen = {}
    for server, _ in itertools.product(servers, range(PORTS)):
        seen[port := fresh_port()] = LOST
        with inside(pod.netns):
            sock = socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, kind)
        with sock, suppress(OSError):
            sock.settimeout(stretched(timeout))
            sock.bind(("", port))
            sock.connect((server, 80))
            sock.send(message)
            seen[port] = sock.recv(100).decode().strip()
    return seen


def ask(sock, server):
    """Return the source address that the outside host sees for an open UDP socket."""
    wait_until(lambda: sock.sendto(b"?\n", (server, 80)) and is_readable(sock), timeout=TIMEOUT)
    return sock.recv(100).decode().strip()


def exchange(pairs):
    for client, server in pairs:
        deliver(client, server)
        deliver(server, client)


def assert_connections_keep_their_address(egress):
    """They outlive a new address, a new order, a preference for another zone, and a planned move."""
    name = egress.name
    egress.prepare()
    egress.add(name, **egress.lists("a"))
    egress.wait_until_seen_as("a", "a")
    pairs = egress.connections()

    egress.patch(name, **egress.lists("ba"))
    egress.wait_for_status(a="node-1", b="node-2")
    egress.wait_until_seen_as("ab", "ab")
    pairs += egress.connections()
    assert {end.getpeername()[0] for _, end in pairs if end.type == TCP} == set(egress.addresses)
    exchange(pairs)

    egress.give_each_node_a_zone()
    egress.wait_until_seen_as("a", "b")
    exchange(pairs)

    egress.place("b", "node-1")
    egress.wait_for_status(a="node-1", b="node-1")
    egress.wait_until_seen_as("ab", "ab")
    exchange(pairs)

    egress.place("a", "none")
    egress.wait_for_status(a=None, b="node-1")
    egress.wait_until_seen_as("b", "b")
    exchange(pair for pair in pairs if pair[1].getpeername()[0] in egress.ips["b"])
    assert egress.warnings() == []


def assert_the_destination_decides(egress):
    """The older Egress has pool "a" and no destinations. The partner's has pool "b"."""
    partner = f"{egress.name}-partner"
    hosts = [f"{ip}/{ip_address(ip).max_prefixlen}" for ip in egress.servers]
    networks = [{"cidr": "fd00:31::/64" if ":" in ip else "172.31.0.0/24"} for ip in egress.servers]
    egress.prepare()
    egress.add(egress.name, **egress.lists("a"))
    egress.add(partner, **egress.lists("b"), destinations=networks)
    egress.wait_until_seen_as("b", "b")

    egress.patch(
        partner, destinations=[each | {"except": [host]} for each, host in zip(networks, hosts, strict=True)]
    )
    egress.wait_until_seen_as("a", "a")

    egress.patch(partner, destinations=networks, strictEnforcement=True)
    egress.wait_until_seen_as("b", "b")
    egress.place("b", "none")
    egress.wait_until_seen_as("", "")
    assert sources(egress.pods[0], egress.servers) == {LOST}
    wait_until(
        lambda: counted(egress.lab, egress.pods[0].node)[DropReason.STRICT_EGRESS], "the drops are counted"
    )

    egress.patch(partner, strictEnforcement=False)
    egress.wait_until_seen_as("a", "a")


def assert_services_and_policies_keep_the_address(egress):
    """DNAT and an Allow rule each commit the connection before the Egress has chosen its address."""
    name = egress.name
    egress.prepare()
    egress.add(name, **egress.lists("ab"))
    meta = {"name": name, "namespace": "default", "labels": {"kubernetes.io/service-name": name}}
    ports = [{"name": "udp", "port": 80, "protocol": "UDP"}, {"name": "tcp", "port": 80, "protocol": "TCP"}]
    endpoints = {"addressType": "IPv4", "endpoints": [{"addresses": [OUTSIDE[4]]}], "ports": ports}
    policy = egress.applied_to["appliedTo"] | {"policyTypes": ["Egress"], "egress": [{}]}
    egress.apply([
        {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": meta, "spec": policy},
        {"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": {"ports": ports}},
        {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": meta, **endpoints},
    ])  # fmt: skip
    service = egress.get(f"/api/v1/namespaces/default/services/{name}")["spec"]["clusterIP"]
    pod, both = egress.pods[0], {egress.ips[pool][0] for pool in "ab"}
    for kind in (TCP, UDP):
        wait_until(lambda kind=kind: sources(pod, [service], kind=kind), equals=both, timeout=TIMEOUT)
    wait_until(lambda: sources(pod, [OUTSIDE[4]], message=b"?\n" + bytes(4000)) <= both, timeout=TIMEOUT)

    with inside(pod.netns):
        sockets = [egress.enter_context(socket.socket(type=UDP)) for _ in range(PORTS)]
    for sock in sockets:
        sock.bind(("", fresh_port()))
    before = [ask(sock, service) for sock in sockets]
    assert set(before) == both
    egress.give_each_node_a_zone()
    egress.wait_until_seen_as("a")
    assert [ask(sock, service) for sock in sockets] == before


def assert_open_connections_lose_a_wrong_address(egress):
    """Both addresses are on the Pod's Node, whose NAT entries have the previous address each time."""
    egress.prepare()
    egress.place("b", "node-1")
    with inside(egress.pods[0].netns):
        families = (socket.AF_INET6 if ":" in server else socket.AF_INET for server in egress.servers)
        sockets = [egress.enter_context(socket.socket(family, UDP)) for family in families]
    unselected = egress.add_unselected_pod("node-1")
    (idle, _), bystander = (
        egress.connect_from(pod, OUTSIDE[4], TCP, fresh_port()) for pod in (egress.pods[0], unselected)
    )

    def seen():
        return list(map(ask, sockets, egress.servers))

    assert seen()[0] == "172.31.0.1"
    egress.add(egress.name, **egress.lists("a"), strictEnforcement=True)
    wait_until(seen, equals=egress.ips["a"], timeout=TIMEOUT)
    with pytest.raises(ConnectionResetError):
        idle.recv(1)
    egress.patch(egress.name, **egress.lists("b"))
    wait_until(seen, equals=egress.ips["b"], timeout=TIMEOUT)

    exchange([bystander[::-1]])  # the server sends first, which needs the NAT entry


def assert_pods_return_to_the_older_egress(egress):
    """The result must be that of a restarted agent, which has not seen the older Egress without a Node."""
    egress.prepare()
    for pool, ips in egress.ips.items():  # if they are of the same age, the name decides
        for number, ip in enumerate(ips):
            egress.add(f"{egress.name}-{pool}{number}", egressIP=ip, externalIPPool=f"{egress.name}-{pool}")
    egress.wait_until_seen_as("a", "a")
    egress.place("a", "no-such-node")
    egress.wait_until_seen_as("b", "b")
    egress.place("a", "node-1")
    egress.wait_until_seen_as("a", "a")


def assert_pods_read_the_metadata_of_their_own_node(egress):
    """The lab's outside host stands in for the metadata service. The lab has no link to any other network."""
    services, host = (
        ["169.254.169.254", "fd00:ec2::254"],
        str(netns.path_of(egress.lab.directory.control_netns)),
    )
    for ip in services:
        run(host, f"ip address add {ip} dev lo")
        egress.callback(run, host, f"ip address del {ip}/{ip_address(ip).max_prefixlen} dev lo")
    egress.prepare()
    egress.add(egress.name, **egress.lists("a"), strictEnforcement=True)
    egress.wait_until_seen_as("a", "a")
    pod = egress.pods[1]
    for ip, node_ip in zip(services, ("172.31.0.2", "fd00:31::2"), strict=True):
        wait_until(lambda ip=ip: sources(pod, [ip], kind=TCP), equals={node_ip}, timeout=TIMEOUT)
        review = str(explain(egress, pod, ip))
        assert f"{node_ip} of Node node-2" in review
        assert f"Egress {egress.name}" not in review
    assert trace(egress, pod, services[0]) == "Leaves the pod network on Node node-2"


def assert_sctp_associations_keep_their_address(egress):
    """One association is older than the list of addresses, and one older than the preference for a zone."""
    egress.prepare()
    name, pod, ends, tags = egress.name, egress.pods[1], [], itertools.count(1)
    for server in egress.servers:
        family = socket.AF_INET6 if ":" in server else socket.AF_INET
        with inside(pod.netns):
            sender = egress.enter_context(socket.socket(family, socket.SOCK_RAW, sctp.PROTOCOL))
        with outside(egress.lab):
            receiver = egress.enter_context(socket.socket(family, socket.SOCK_RAW, sctp.PROTOCOL))
        ends.append((sender, receiver, server))

    def source(port, sender, receiver, server):
        tag = next(tags)
        sender.sendto(sctp.encode(sctp.Packet(port, 7000, 0, sctp.INIT, tag)), (server, 0))
        while is_readable(receiver):
            data, peer = receiver.recvfrom(200)
            packet = sctp.decode(data if ":" in server else sctp.ip_payload(data))
            if packet and packet.initiate_tag == tag:
                return peer[0]
        return None

    def seen(port):
        return [wait_until(lambda each=each: source(port, *each), timeout=TIMEOUT) for each in ends]

    first, second, third = (fresh_port() for _ in range(3))
    egress.add(name, egressIP=egress.ips["a"][0], externalIPPool=f"{name}-a")
    wait_until(lambda: sources(pod, egress.servers[:1]), equals={egress.ips["a"][0]}, timeout=TIMEOUT)
    assert wait_until(lambda: source(first, *ends[0]), timeout=TIMEOUT) == egress.ips["a"][0]
    egress.patch(name, egressIP=None, externalIPPool=None, **egress.lists("ab"))
    egress.wait_for_status(a="node-1", b="node-2")
    egress.wait_until_seen_as("ab", "ab")
    assert seen(second) == egress.ips["a"]

    egress.give_each_node_a_zone()
    egress.wait_until_seen_as("a", "b")
    assert seen(third) == egress.ips["b"]
    assert seen(second) == egress.ips["a"]
    assert wait_until(lambda: source(first, *ends[0]), timeout=TIMEOUT) == egress.ips["a"][0]


SCENARIOS = (
    assert_open_connections_lose_a_wrong_address,
    assert_connections_keep_their_address,
    assert_the_destination_decides,
    assert_services_and_policies_keep_the_address,
    assert_pods_return_to_the_older_egress,
    assert_pods_read_the_metadata_of_their_own_node,
    assert_sctp_associations_keep_their_address,
)
