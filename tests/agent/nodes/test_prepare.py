"""Which device leads to other nodes, and what a start refuses to go on with."""

from __future__ import annotations

import fcntl
import ipaddress
import struct
from collections.abc import Iterator
from typing import Any

import pytest

from agent.host.gateway import configure_gateway, link_index, with_prefix
from agent.host.netlink import Netlink, NetworkNamespaceGone
from agent.host.transport import MissingPrerequisite, Transport, find_transport, transport_devices
from tests.support.ovs import Namespace, unique

pytestmark = pytest.mark.lab

TUNSETIFF, TUNSETOFFLOAD, IFF_TAP, TUN_F_CSUM = 0x400454CA, 0x400454D0, 2, 1


@pytest.fixture
def namespace() -> Iterator[Namespace]:
    with Namespace(unique("aocn")) as namespace:
        for name, mtu, addresses in (
            ("eth0", 1500, ["192.0.2.1/24", "2001:db8::1/64"]),
            ("eth1", 9000, ["198.51.100.1/24", "2001:db8:1::1/64"]),
            ("antrea-gw0", 1450, ["10.77.1.1/24", "192.0.2.1/32"]),
            ("empty", 1500, []),
        ):
            namespace.run("ip", "link", "add", name, "mtu", str(mtu), "type", "bridge")
            for address in addresses:
                namespace.run("ip", "addr", "add", address, "dev", name)
        yield namespace


@pytest.fixture
def netlink() -> Iterator[Netlink]:
    netlink = Netlink()
    yield netlink
    netlink.close()


def ips(*texts: str) -> tuple[Any, ...]:
    return tuple(map(ipaddress.ip_address, texts))


ETH0 = tuple(map(ipaddress.ip_network, ("192.0.2.0/24", "2001:db8::/64")))
ETH1 = tuple(map(ipaddress.ip_network, ("198.51.100.0/24", "2001:db8:1::/64")))


@pytest.mark.parametrize(
    ("interface", "node_ips", "expected", "subnets", "mtu"),
    [
        ("", ips("192.0.2.1", "2001:db8::1"), ips("192.0.2.1", "2001:db8::1"), ETH0, 1500),
        ("", ips("198.51.100.1"), ips("198.51.100.1"), ETH1[:1], 9000),
        ("eth1", ips("192.0.2.1"), ips("198.51.100.1", "2001:db8:1::1"), ETH1, 9000),
    ],
)
async def test_transport(
    namespace: Namespace,
    netlink: Netlink,
    interface: str,
    node_ips: Any,
    expected: Any,
    subnets: Any,
    mtu: int,
) -> None:
    found = await netlink.run(
        lambda ipr: find_transport(ipr, interface, node_ips, "antrea-gw0"), namespace.path
    )
    assert found == Transport(expected, subnets, mtu)


@pytest.mark.parametrize(
    ("subnets", "expected"),
    [
        (("198.51.100.0/24",), ips("198.51.100.1")),
        (("203.0.113.0/24", "2001:db8:1::/48", "198.51.0.0/16"), ips("198.51.100.1", "2001:db8:1::1")),
    ],
)
async def test_transport_by_subnet(
    namespace: Namespace, netlink: Netlink, subnets: tuple[str, ...], expected: Any
) -> None:
    networks = tuple(map(ipaddress.ip_network, subnets))
    found = await netlink.run(
        lambda ipr: find_transport(ipr, "", ips("192.0.2.1"), "antrea-gw0", networks), namespace.path
    )
    assert (found.ips, found.mtu) == (expected, 9000)


async def test_the_devices_that_lead_to_peers(namespace: Namespace, netlink: Netlink) -> None:
    """The gateway may have the node's address as well, and leads to no peer."""
    eth0, gateway = await netlink.run(
        lambda ipr: [link_index(ipr, name) for name in ("eth0", "antrea-gw0")], namespace.path
    )
    node_ips = ips("192.0.2.1", "2001:db8::1")
    found = await netlink.run(lambda ipr: transport_devices(ipr, node_ips, gateway), namespace.path)
    assert found == {4: eth0, 6: eth0}


@pytest.mark.parametrize(
    ("interface", "sentence"),
    [
        ("", "No network device of this node has the address 203.0.113.9"),
        ("eth9", "transportInterface is 'eth9'"),
        ("empty", "transportInterface is 'empty'"),
    ],
)
async def test_no_transport(namespace: Namespace, netlink: Netlink, interface: str, sentence: str) -> None:
    with pytest.raises(MissingPrerequisite, match=sentence):
        await netlink.run(
            lambda ipr: find_transport(ipr, interface, ips("203.0.113.9"), "antrea-gw0"), namespace.path
        )


async def test_the_gateway_has_exactly_its_addresses(namespace: Namespace, netlink: Netlink) -> None:
    addresses = with_prefix(ips("10.77.9.1", "fd00:9::1"), [ipaddress.ip_network("10.77.9.0/24")])
    for _ in range(2):
        await netlink.run(lambda ipr: configure_gateway(ipr, "antrea-gw0", addresses, 1400), namespace.path)
        text = namespace.run("ip", "-br", "addr", "show", "antrea-gw0")
        assert [word for word in text.split() if "/" in word and not word.startswith("fe80")] == [
            "10.77.9.1/24",
            "fd00:9::1/128",
        ]
        assert "mtu 1400" in namespace.run("ip", "link", "show", "antrea-gw0")


async def test_only_userspace_gateway_loses_checksum_offload(namespace: Namespace, netlink: Netlink) -> None:
    def offloads(name: str) -> bool:
        return "tx-checksumming: on" in namespace.run("ethtool", "-k", name)

    def configure(ipr: Any) -> tuple[bool, bool]:
        with open("/dev/net/tun", "r+b", buffering=0) as tap:
            fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", b"tap0", IFF_TAP))
            fcntl.ioctl(tap, TUNSETOFFLOAD, TUN_F_CSUM)  # as ovs-vswitchd 3.5 does
            assert offloads("tap0")
            for name in ("tap0", "antrea-gw0"):
                configure_gateway(ipr, name, [], 1400)
            return offloads("tap0"), offloads("antrea-gw0")

    assert await netlink.run(configure, namespace.path) == (False, True)


async def test_a_namespace_that_is_gone(netlink: Netlink, tmp_path: Any) -> None:
    (tmp_path / "left-behind").touch()  # what a mount point is after its namespace
    for path in ("/run/netns/no-such", str(tmp_path / "left-behind"), str(tmp_path)):
        with pytest.raises(NetworkNamespaceGone, match="network namespace"):
            await netlink.run(lambda ipr: None, path)
    assert await netlink.run(lambda ipr: len(ipr.get_links())) > 0  # and the thread is at home


async def test_errors_of_the_kernel_are_os_errors(netlink: Netlink) -> None:
    with pytest.raises(OSError, match="No such device"):
        await netlink.run(lambda ipr: ipr.link("set", index=999999, state="up"))


async def test_the_transport_address_stays_when_its_interface_gains_another(namespace, netlink) -> None:
    current = ips("198.51.100.1", "2001:db8:1::1")
    namespace.run("ip", "addr", "add", "2001:db8:1::2/64", "dev", "eth1")  # IPv6 lists the newest first
    found = await netlink.run(
        lambda ipr: find_transport(ipr, "eth1", (), "antrea-gw0", preferred=current), namespace.path
    )
    assert found.ips == current


@pytest.mark.parametrize("device", ["antrea-egress0", "antrea-ext.7", "kube-ipvs0"])
async def test_an_egress_or_service_ip_is_never_the_transport_address(namespace, netlink, device) -> None:
    namespace.run("ip", "link", "add", device, "type", "bridge")
    namespace.run("ip", "addr", "add", "203.0.113.9/32", "dev", device)
    subnets = (ipaddress.ip_network("203.0.113.0/24"),)
    with pytest.raises(MissingPrerequisite):
        await netlink.run(lambda ipr: find_transport(ipr, "", (), "antrea-gw0", subnets), namespace.path)
