"""The Egress check with the kernel's table and routes, for Egress IPs that are the host's own addresses."""

import asyncio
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
LINKS = {
    "first": ["192.0.2.1/24", "192.0.2.2/24", "2001:db8:1::1/64"],
    "second": ["198.51.100.1/24", "2001:db8:2::1/64"],
}
HOST_IPS = [ip_address(each.partition("/")[0]) for addresses in LINKS.values() for each in addresses]


@pytest.fixture(scope="module")
def host():
    with Namespace(unique("aoce")) as namespace:
        namespace.run(*["ip", "link", "add", "first", "type", "veth", "peer", "name", "second"])
        for link, addresses in LINKS.items():
            namespace.run("ip", "link", "set", link, "up")
            for each in addresses:
                namespace.run("ip", "address", "add", each, "dev", link, *["nodad"] * (":" in each))
        yield namespace


@pytest.mark.parametrize("masquerades", [True, False])
@pytest.mark.parametrize(
    ("server", "seen_as", "masquerading_gives_it"),
    [
        ("192.0.2.9", "192.0.2.1", True),
        ("192.0.2.9", "192.0.2.2", False),
        ("198.51.100.9", "198.51.100.1", True),
        ("198.51.100.9", "192.0.2.1", False),
        ("203.0.113.9", "192.0.2.1", False),
        ("2001:db8:2::9", "2001:db8:2::1", True),
        ("2001:db8:2::9", "2001:db8:1::1", False),
    ],
)
def test_pod_without_an_egress_keeps_only_the_address_that_masquerading_gives_it(
    host, masquerades, server, seen_as, masquerading_gives_it
):
    datagrams = entry(
        f"{POD_IPS[ip_address(server).version]}:1000", f"{server}:53", zone=HOST_ZONE, reply_to=seen_as
    )
    pod = PodInterface("pod", "default", "pod", "", "", tuple(POD_IPS.values()), 10)
    usage = Usage("node", Decision(ips=tuple(LocalIP(ip, mark) for mark, ip in enumerate(HOST_IPS, 1))))

    async def survives():
        reconciler = ConntrackReconciler()
        check = EgressConnections(reconciler, InterfaceStore([pod]), lambda: [usage], masquerades=masquerades)
        check.applied(usage, (), HOST_IPS)
        await reconciler.scan()
        return bool(await reconciler.kernel.delete([datagrams]))

    with inside(host.path):
        create([datagrams])
        assert asyncio.run(survives()) == (masquerades and masquerading_gives_it)
