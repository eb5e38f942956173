"""Configure the antrea-wg0 device, its key and its peers."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pyroute2 import IPRoute

from agent.host import wireguard
from agent.host.wireguard import KEEPALIVE as KEEPALIVE
from agent.host.wireguard import Peer as Peer
from agent.host.wireguard import parse_handshakes as parse_handshakes
from agent.net.model import IPAddress

DEVICE = "antrea-wg0"


def make(ipr: IPRoute, addresses: Collection[IPAddress], mtu: int, port: int) -> tuple[int, str]:
    return wireguard.make(ipr, addresses, mtu, port, DEVICE)


def set_peers(wanted: Mapping[str, Peer], changed: Collection[str], port: int) -> None:
    wireguard.set_peers(wanted, changed, port, DEVICE)


def read_handshakes() -> dict[str, int]:
    return wireguard.read_handshakes(DEVICE)


def dropped(ipr: IPRoute) -> int:
    """Return the number of packets dropped for lack of a peer or a handshake."""
    counters = [ipr.link("get", index=index)[0].get("stats64") for index in ipr.link_lookup(ifname=DEVICE)]
    return sum(each["tx_errors"] + each["tx_dropped"] for each in counters)
