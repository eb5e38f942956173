"""antrea-wg0, as the kernel has it: its key, and who is at the other end."""

from __future__ import annotations

import asyncio
import base64
import errno
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, NamedTuple

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError
from pyroute2.netlink.generic.wireguard import WireGuard

from agent.model import IPAddress, IPNetwork
from runtime.errors import ConfigurationError

DEVICE = "antrea-wg0"
KEEPALIVE = 25  # seconds: there are handshakes without pods' packets, so their absence means something


class Peer(NamedTuple):
    """Another node. Only ``inside`` are sent to it, and only what comes from there is taken from it."""

    endpoint: IPAddress
    inside: frozenset[IPNetwork]


def make(ipr: IPRoute, addresses: Collection[IPAddress], mtu: int, port: int) -> tuple[int, str]:
    """The device is there and has a key; its index, and the public key. Raises ConfigurationError where the
    kernel knows no WireGuard, OSError."""
    if not ipr.link_lookup(ifname=DEVICE):
        try:
            ipr.link("add", ifname=DEVICE, kind="wireguard")
        except NetlinkError as error:
            if error.code == errno.EOPNOTSUPP:
                raise ConfigurationError(
                    "The value of trafficEncryptionMode is wireGuard, which this node's kernel does not "
                    "have: load the module wireguard (Linux 5.6 and newer), or write none on all nodes."
                ) from error
            raise
    index = int(ipr.link_lookup(ifname=DEVICE)[0])
    ipr.link("set", index=index, mtu=mtu, state="up")
    for address in addresses:  # from a device without any the kernel takes no IPv4 packet (rp_filter)
        ipr.addr("replace", index=index, address=str(address), prefixlen=address.max_prefixlen)
    with _socket() as wireguard:
        key = _key(next(iter(wireguard.info(DEVICE))), "WGDEVICE_A_PUBLIC_KEY")
        if not key:
            from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey  # once a boot

            private = base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode()
            wireguard.set(DEVICE, private_key=private)
            key = _key(next(iter(wireguard.info(DEVICE))), "WGDEVICE_A_PUBLIC_KEY")
        wireguard.set(DEVICE, listen_port=port)
    return index, key


def set_peers(wanted: Mapping[str, Peer], changed: Collection[str], port: int) -> None:
    """By public key: these and no others. ``changed`` need to be told again. Addresses pass from one peer to
    another in one step: who gets them takes them from the other."""
    with _socket() as wireguard:
        present = set(_handshakes(wireguard))
        for key in present - wanted.keys():
            wireguard.set(DEVICE, peer={"public_key": key, "remove": True})
        for key in {*changed, *(wanted.keys() - present)} & wanted.keys():
            peer = wanted[key]
            wireguard.set(
                DEVICE,
                peer={
                    "public_key": key,
                    "endpoint_addr": str(peer.endpoint),
                    "endpoint_port": port,
                    "persistent_keepalive": KEEPALIVE,
                    "replace_allowed_ips": True,
                    "allowed_ips": sorted(map(str, peer.inside)),
                },
            )


def dropped(ipr: IPRoute) -> int:
    """Packets for which there was no peer, or no handshake in time."""
    counters = [ipr.link("get", index=index)[0].get("stats64") for index in ipr.link_lookup(ifname=DEVICE)]
    return sum(each["tx_errors"] + each["tx_dropped"] for each in counters)


def read_handshakes() -> dict[str, int]:
    """By public key: when the last one was, in seconds since 1970; 0: there was none."""
    with _socket() as wireguard:
        return _handshakes(wireguard)


def _handshakes(wireguard: WireGuard) -> dict[str, int]:
    found = {}
    for message in wireguard.info(DEVICE):
        for peer in message.get("WGDEVICE_A_PEERS") or ():
            last = peer.get("WGPEER_A_LAST_HANDSHAKE_TIME") or {}
            found[_key(peer, "WGPEER_A_PUBLIC_KEY")] = int(last.get("tv_sec", 0))
    return found


def _key(message: Any, name: str) -> str:
    value = message.get(name) or b""
    return value.decode() if isinstance(value, bytes) else str(value)


@contextmanager
def _socket() -> Iterator[WireGuard]:
    # As in ``agent.nodes.netlink``: uvloop has no netlink.
    loop = asyncio.SelectorEventLoop()
    try:
        with WireGuard(use_event_loop=loop) as wireguard:
            yield wireguard
    finally:
        loop.close()
