"""Configure a WireGuard device, its key and its peers.

Dumps bypass pyroute2, which needs seconds to decode 5,000 peers.
"""

from __future__ import annotations

import asyncio
import base64
import errno
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError
from pyroute2.netlink.generic.wireguard import WireGuard

from agent.host import netlink_framing as framing
from agent.host.dump import read_addresses, read_messages
from agent.net.model import IPAddress, IPNetwork
from runtime.errors import ConfigurationError

PUBLIC_KEY = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")  # 32 bytes in base64
KEEPALIVE = 25  # seconds; forces handshakes on idle links, so that a missing one indicates a failure

# From linux/wireguard.h.
_GET_DEVICE = bytes((0, 1, 0, 0))  # the generic netlink header: command and version
_DEVICE_NAME, _DEVICE_PUBLIC_KEY, _DEVICE_PEERS = 2, 4, 8
_PEER_PUBLIC_KEY, _PEER_LAST_HANDSHAKE = 1, 6


class Peer(NamedTuple):
    """A WireGuard peer. ``inside`` has its allowed IPs."""

    endpoint: IPAddress
    inside: frozenset[IPNetwork]


def make(ipr: IPRoute, addresses: Collection[IPAddress], mtu: int, port: int, device: str) -> tuple[int, str]:
    """Ensure that the device exists and has a key; return its index and public key. Raises ConfigurationError
    if the kernel lacks WireGuard, or OSError.
    """
    if not ipr.link_lookup(ifname=device):
        try:
            ipr.link("add", ifname=device, kind="wireguard")
        except NetlinkError as error:
            if error.code == errno.EOPNOTSUPP:
                raise ConfigurationError(
                    "The value of trafficEncryptionMode is wireGuard, which this node's kernel does not "
                    "have: load the module wireguard (Linux 5.6 and newer), or write none on all nodes."
                ) from error
            raise
    index = int(ipr.link_lookup(ifname=device)[0])
    ipr.link("set", index=index, mtu=mtu, state="up")
    # Replacing an existing address would cause an event, and that event another reconciliation.
    missing = set(addresses) - {each.ip for each in read_addresses() if each.device == index}
    for address in missing:  # rp_filter drops all IPv4 packets from a device without an address
        ipr.addr("replace", index=index, address=str(address), prefixlen=address.max_prefixlen)
    with _socket() as wireguard:
        key = _key(_dump(wireguard, device)[0], _DEVICE_PUBLIC_KEY)
        if not key:
            from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey  # once a boot

            private = base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode()
            wireguard.set(device, private_key=private)
            key = _key(_dump(wireguard, device)[0], _DEVICE_PUBLIC_KEY)
        wireguard.set(device, listen_port=port)
    return index, key


def set_peers(wanted: Mapping[str, Peer], changed: Collection[str], port: int, device: str) -> None:
    """Configure exactly these peers, by public key. Existing peers are rewritten only if in ``changed``. An
    allowed IP moves between peers atomically.
    """
    with _socket() as wireguard:
        present = set(parse_handshakes(_dump(wireguard, device)))
        for key in present - wanted.keys():
            wireguard.set(device, peer={"public_key": key, "remove": True})
        for key in {*changed, *(wanted.keys() - present)} & wanted.keys():
            peer = wanted[key]
            wireguard.set(
                device,
                peer={
                    "public_key": key,
                    "endpoint_addr": str(peer.endpoint),
                    "endpoint_port": port,
                    "persistent_keepalive": KEEPALIVE,
                    "replace_allowed_ips": True,
                    "allowed_ips": sorted(map(str, peer.inside)),
                },
            )


def read_handshakes(device: str) -> dict[str, int]:
    """Return the Unix time of each peer's last handshake (0 if none), by public key."""
    with _socket() as wireguard:
        return parse_handshakes(_dump(wireguard, device))


def _dump(wireguard: WireGuard, device: str) -> list[framing.Attributes]:
    request = _GET_DEVICE + framing.attribute(_DEVICE_NAME, device.encode() + b"\0")
    messages = read_messages(wireguard.prid, request, len(_GET_DEVICE), framing.GENERIC)
    return [attributes for _, attributes in messages]


def parse_handshakes(dump: Iterable[framing.Attributes]) -> dict[str, int]:
    """Return each peer's last handshake from the messages of a device dump.

    A peer that does not fit into one message continues in the next, with only its key and its remaining
    allowed IPs (linux/wireguard.h). So the first occurrence counts.
    """
    found: dict[str, int] = {}
    for message in dump:
        for peer in map(framing.attributes, framing.array(message.get(_DEVICE_PEERS, b""))):
            seconds = int.from_bytes(peer.get(_PEER_LAST_HANDSHAKE, b"")[:8], sys.byteorder)
            found.setdefault(_key(peer, _PEER_PUBLIC_KEY), seconds)
    return found


def _key(attributes: framing.Attributes, kind: int) -> str:
    return base64.b64encode(attributes.get(kind, b"")).decode()


@contextmanager
def _socket() -> Iterator[WireGuard]:
    # As in ``agent.host.netlink``: uvloop has no netlink.
    loop = asyncio.SelectorEventLoop()
    try:
        with WireGuard(use_event_loop=loop) as wireguard:
            yield wireguard
    finally:
        loop.close()
