"""The veth pair that raw netlink requests create, as the kernel reports it."""

from __future__ import annotations

import errno
import json
from collections.abc import AsyncIterator, Iterator
from functools import partial
from ipaddress import ip_address, ip_interface
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from agent.host import links, veth
from agent.host.gateway import LinkNotFound
from agent.host.hostrules import HOST_ENDS
from agent.host.netlink import Netlink, NetworkNamespaceGone
from agent.host.offload import Offloads
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab

NAME, MAC = "web-0-abcdef", "d2:01:93:35:44:9c"
ADDRESSES = (ip_interface("10.77.1.3/24"), ip_interface("fd00:77::3/64"))
GATEWAYS = (ip_address("10.77.1.1"), ip_address("fd00:77::1"))


@pytest.fixture
def node() -> Iterator[Namespace]:
    with Namespace(unique("veth")) as namespace:
        yield namespace


@pytest.fixture
def pod() -> Iterator[Namespace]:
    with Namespace(unique("veth")) as namespace:
        yield namespace


@pytest_asyncio.fixture
async def netlink(node: Namespace) -> AsyncIterator[Netlink]:
    netlink = Netlink()
    with inside(node.path):
        await netlink.call(lambda: None)  # starts the thread
    yield netlink
    netlink.close()


async def connect(netlink: Netlink, netns: str, **changes: Any) -> str:
    fields = {"addresses": ADDRESSES, "gateways": GATEWAYS, "offloads": Offloads.NONE, **changes}
    return await netlink.call(
        partial(veth.connect, NAME, netns, MAC, 1450, veth.PodEndConfig("eth0", **fields))
    )


def ip(namespace: Namespace, command: str) -> list[dict[str, Any]]:
    return json.loads(namespace.run("ip", "-j", *command.split()))


def state(namespace: Namespace) -> list[Any]:
    """Return the global addresses and the default routes of eth0."""
    addresses = [
        each for each in ip(namespace, "addr show eth0")[0]["addr_info"] if each["scope"] == "global"
    ]
    return [addresses, *(ip(namespace, f"-{version} route show default") for version in (4, 6))]


@pytest.mark.parametrize("route_mtu", [0, 1400])
async def test_pair_is_as_iproute2_configures_it(
    netlink: Netlink, node: Namespace, pod: Namespace, route_mtu: int
) -> None:
    host_mac = await connect(netlink, pod.path, route_mtu=route_mtu)

    (host_end,), (pod_end,) = ip(node, f"-N link show {NAME}"), ip(pod, "link show eth0")
    assert (host_end["address"], host_end["mtu"], host_end["group"]) == (host_mac, 1450, str(HOST_ENDS))
    assert (pod_end["address"], pod_end["mtu"]) == (MAC, 1450)
    assert "LOWER_UP" in host_end["flags"]
    assert "tx-checksumming: off" in pod.run("ethtool", "-k", "eth0")
    with Namespace(unique("veth")) as model:
        limit = f"mtu {route_mtu}" if route_mtu else ""
        for command in (
            "link add eth0 up type veth peer name other",
            "link set other up",
            f"addr add {ADDRESSES[0]} broadcast + dev eth0",
            f"addr add {ADDRESSES[1]} nodad dev eth0",
            *(f"route add default via {gateway} proto static {limit}" for gateway in GATEWAYS),
        ):
            model.run("ip", *command.split())
        wait_until(lambda: state(pod) == state(model), "the kernel reports the same state")


async def test_leftover_pair_is_replaced(netlink: Netlink, node: Namespace, pod: Namespace) -> None:
    await connect(netlink, pod.path)
    host_mac = await connect(netlink, pod.path)
    assert [link["address"] for link in ip(node, "link show type veth")] == [host_mac]


async def test_kernel_errors_name_their_code(netlink: Netlink, pod: Namespace) -> None:
    with pytest.raises(OSError, match="Network is unreachable") as unreachable:
        await connect(netlink, pod.path, gateways=[ip_address("192.0.2.1")])
    assert unreachable.value.errno == errno.ENETUNREACH
    assert await netlink.call(partial(links.delete, NAME))  # so the thread is back in the Node's namespace
    pod.run("ip", "link", "add", "eth0", "type", "bridge")
    with pytest.raises(FileExistsError, match="the Pod has a device eth0 already"):
        await connect(netlink, pod.path)


async def test_missing_namespace_creates_nothing(netlink: Netlink, node: Namespace, tmp_path: Path) -> None:
    with pytest.raises(NetworkNamespaceGone, match="does not exist"):
        await connect(netlink, str(tmp_path / "gone"))
    (tmp_path / "file").touch()
    with pytest.raises(OSError, match="/file with the MTU 1450: Invalid argument"):
        await connect(netlink, str(tmp_path / "file"))
    assert ip(node, "link show type veth") == []


async def test_host_end_is_found_changed_and_deleted(
    netlink: Netlink, node: Namespace, pod: Namespace
) -> None:
    await connect(netlink, pod.path)
    node.run("ip", "link", "add", "br-abcdef", "type", "bridge")
    assert await netlink.run(lambda ipr: veth.find_by_suffix(ipr, "abcdef")) == [NAME]
    await netlink.run(lambda ipr: veth.set_state(ipr, NAME, "down"))
    assert "UP" not in ip(node, f"link show {NAME}")[0]["flags"]
    await netlink.run(lambda ipr: veth.rename(ipr, NAME, "renamed"))
    assert "UP" in ip(node, "link show renamed")[0]["flags"]
    await netlink.run(lambda ipr: veth.set_state(ipr, NAME, "up"))  # a missing device is no error
    with pytest.raises(LinkNotFound):
        await netlink.run(lambda ipr: veth.rename(ipr, NAME, "other"))
    assert [await netlink.run(lambda ipr: veth.delete(ipr, "renamed")) for _ in range(2)] == [True, False]
