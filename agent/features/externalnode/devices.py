"""Find the machine's interface and create two veth pairs to the bridge. Runs in the netlink thread."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from agent.datapath.ovs.ports import UPLINK_OFPORT
from agent.host.offload import disable_checksum_offload
from agent.net.model import IPAddress

if TYPE_CHECKING:
    from pyroute2 import IPRoute

_ETHERNET = 1  # ARPHRD_ETHER
_ALL_PROTOCOLS = 3  # ETH_P_ALL
_INGRESS = 0xFFFF0000  # the handle of that qdisc
_FIRST_FILTER = 0x80000800  # of u32


class Pair(NamedTuple):
    """A veth pair: ``port`` is the bridge side, ``end`` the host side, ``kind`` its antrea-type in OVSDB."""

    kind: str
    port: str
    end: str
    ofport: int


UPLINK = Pair("uplink", "antrea-uplink", "antrea-uplink-k", UPLINK_OFPORT)
HOST = Pair("host", "antrea-host", "antrea-host-k", UPLINK_OFPORT + 1)
PAIRS = (UPLINK, HOST)


class Device(NamedTuple):
    name: str
    number: int
    mac: str
    mtu: int
    addresses: frozenset[IPAddress]


def ethernet_devices(ipr: IPRoute) -> list[Device]:
    addresses: dict[int, set[IPAddress]] = {}
    for entry in ipr.get_addr():
        addresses.setdefault(entry["index"], set()).add(
            ip_address(entry.get("local") or entry.get("address"))
        )
    ours = {name for pair in PAIRS for name in (pair.port, pair.end)}
    return [
        Device(
            link.get("ifname"),
            link["index"],
            link.get("address"),
            link.get("mtu"),
            frozenset(addresses.get(link["index"], ())),
        )
        for link in ipr.get_links()
        if link["ifi_type"] == _ETHERNET and link.get("ifname") not in ours
    ]


def choose(
    devices: Sequence[Device], name: str, addresses: Sequence[IPAddress], before: str
) -> tuple[Device | None, str]:
    """Return the interface that best matches an ExternalNode, and a description of any mismatch.

    Match by IP first, as upstream does, then by name, then by the previous choice (``before``). Thus neither
    a typo nor a new DHCP address disables policies.
    """

    def fit(device: Device) -> tuple[int, bool, bool]:
        return len(device.addresses.intersection(addresses)), device.name == name, device.name == before

    best = max((device for device in devices if any(fit(device))), key=fit, default=None)
    missing = ", ".join(str(ip) for ip in addresses if best is None or ip not in best.addresses)
    if name and all(device.name != name for device in devices):
        return best, f"the machine has no Ethernet interface named {name!r}"
    if not addresses:
        return best, "the ExternalNode names no address"
    if best is None:
        return None, f"the machine has no Ethernet interface with the address {missing}"
    if missing:
        return best, f"{best.name} does not have the address {missing}"
    if name and best.name != name:
        return best, f"the addresses are those of {best.name}, not of {name}"
    return best, ""


def missing(ipr: IPRoute) -> list[Pair]:
    return [pair for pair in PAIRS if not ipr.link_lookup(ifname=pair.port)]


def connect(ipr: IPRoute, device: Device, new: Sequence[Pair], userspace: bool) -> frozenset[int]:
    """Create the ``new`` veth pairs, configure all pairs and return their link indexes; ``device`` is
    unchanged. Fails if another pair has vanished, because its OVS port must be closed first.
    """
    for pair in new:
        ipr.link("add", ifname=pair.port, kind="veth", peer=pair.end)
    indexes = {}
    for pair in PAIRS:
        for name in (pair.port, pair.end):
            (link,) = ipr.link("get", ifname=name)
            indexes[name] = link["index"]
            if link.get("mtu") != device.mtu or link["state"] != "up":
                with suppress(FileNotFoundError):  # they must send no packets of their own
                    Path(f"/proc/sys/net/ipv6/conf/{name}/disable_ipv6").write_text("1")
                ipr.link("set", index=link["index"], mtu=device.mtu, state="up")
        if userspace:  # it neither completes checksums nor cuts large segments
            disable_checksum_offload(pair.end)
    _receive_as(ipr, indexes[HOST.end], device.number)
    return frozenset(indexes.values())


def _receive_as(ipr: IPRoute, end: int, device: int) -> None:
    """Add a tc redirect so that packets received on ``end`` appear to the host to arrive on ``device``."""
    if all(qdisc.get("kind") != "ingress" for qdisc in ipr.get_qdiscs(end)):
        ipr.tc("add", "ingress", end, _INGRESS)
    redirect = {"kind": "mirred", "direction": "ingress", "action": "redirect", "ifindex": device}
    ipr.tc(
        "replace-filter", "u32", end, _FIRST_FILTER,
        parent=_INGRESS, prio=1, protocol=_ALL_PROTOCOLS, keys=["0x0/0x0+0"], target=1, action=redirect,
    )  # fmt: skip


def disconnect(ipr: IPRoute) -> None:
    for pair in PAIRS:
        for index in ipr.link_lookup(ifname=pair.port):
            ipr.link("del", index=index)
