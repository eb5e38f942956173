"""The Egress check for the host's own addresses, with the kernel's masquerading as the oracle."""

import asyncio
import socket
from ipaddress import ip_address

import pytest

from agent.core.conntrack.entries import HOST_ZONE
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.interfaces import InterfaceStore
from agent.features.egress.connections import EgressConnections
from agent.features.egress.decision import Decision
from agent.features.egress.model import LocalIP
from agent.features.egress.usage import Usage
from agent.net.model import PodInterface
from tests.agent.conntrack.tables import create, entry
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

POD_IPS = {4: ip_address("10.10.0.2"), 6: ip_address("fd00:10::2")}
ADDRESSES = {
    "192.0.2.1/24": "first",
    "192.0.2.2/24": "first",
    "10.20.0.1/24": "first",
    "2001:db8:1::1/64": "first",
    "2001:db8:1::2/64": "first",
    "169.254.7.1/16 scope link": "second",
    "198.51.100.1/24": "second",
    "2001:db8:2::1/64": "second",
}
HOST_IPS = [ip_address(each.partition("/")[0]) for each in ADDRESSES]
ROUTES = {  # by a server that uses the route
    "10.1.0.9": "via 192.0.2.254",
    "10.2.0.9": "via 192.0.2.254 src 192.0.2.2",
    "10.3.0.9": "via 10.20.0.254 src 198.51.100.1",
    "10.4.0.9": "dev second src 192.0.2.1",
    "10.5.0.9": "via 169.254.7.254",
    "2001:db8:3::9": "via fe80::9 dev second",
}
HIDDEN = "2001:db8:4::9"  # its route has a ``src``
UNREACHABLE = ["203.0.113.9", "2001:db8:5::9"]


@pytest.fixture
def host():
    with Namespace(unique("aoce")) as namespace:
        commands = [
            "link add first type veth peer name second",
            *(f"link set {link} up" for link in ("lo", "first", "second")),
            *(f"address add {ip} dev lo" for ip in POD_IPS.values()),
            *(f"address add {each} dev {link}{' nodad' * (':' in each)}" for each, link in ADDRESSES.items()),
            *(f"route add {server} {route}" for server, route in ROUTES.items()),
            f"route add {HIDDEN} dev second src 2001:db8:1::2",
        ]
        for command in commands:
            namespace.run("ip", *command.split())
        chain = "type nat hook postrouting priority srcnat; udp dport 53 masquerade;"
        namespace.run("nft", f"table inet host {{ chain postrouting {{ {chain} }}; }}")
        with inside(namespace.path):
            yield


async def sources(reconciler):
    """Return the addresses that the Pod's connections have after NAT."""
    return {each.reply_to async for batch in reconciler.kernel.scan() for each in batch if each.port == 53}


def really_masqueraded_as(server):
    with socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.bind((str(POD_IPS[ip_address(server).version]), 999))
        sock.sendto(b"", (server, 53))
    (source,) = asyncio.run(sources(ConntrackReconciler()))
    return source


def surviving_sources(server, *, masquerades=True):
    """Give a Pod without an Egress a connection with each address, and return those that a scan keeps."""
    version = ip_address(server).version
    create(
        entry(f"{POD_IPS[version]}:{port}", f"{server}:53", zone=HOST_ZONE, reply_to=str(ip))
        for port, ip in enumerate(HOST_IPS, 1000)
        if ip.version == version
    )
    pod = PodInterface("pod", "default", "pod", "", "", tuple(POD_IPS.values()), 10)
    usage = Usage("node", Decision(ips=tuple(LocalIP(ip, mark) for mark, ip in enumerate(HOST_IPS, 1))))

    async def scan():
        reconciler = ConntrackReconciler()
        check = EgressConnections(reconciler, InterfaceStore([pod]), lambda: [usage], masquerades=masquerades)
        check.applied(usage, (), HOST_IPS)
        await reconciler.scan()
        return await sources(reconciler)

    return asyncio.run(scan())


@pytest.mark.parametrize("server", ["192.0.2.9", "10.20.0.9", "198.51.100.9", "2001:db8:1::9", *ROUTES])
def test_pod_keeps_only_the_address_that_masquerading_gives_it(host, server):
    expected = really_masqueraded_as(server)
    assert surviving_sources(server) == {expected}


@pytest.mark.parametrize("server", [HIDDEN, *UNREACHABLE])
def test_pod_keeps_no_egress_ip_if_that_address_is_unknown(host, server):
    assert surviving_sources(server) == set()


@pytest.mark.parametrize("server", ["192.0.2.9", "2001:db8:1::9"])
def test_pod_keeps_no_egress_ip_without_masquerading(host, server):
    assert surviving_sources(server, masquerades=False) == set()
