"""Validate a policy's peers, their passwords and the router ID. All text from users is checked here."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address, ip_address

import msgspec

from agent.features.bgp.policy import ROUTER_ID_ANNOTATION, Node, Peer, Policy
from agent.features.bgp.routes import is_routable
from agent.net.model import IPAddress, IPNetwork

SECRET = "antrea-bgp-passwords"
# TCP MD5 keys have at most 80 bytes, and BIRD's strings have no escapes.
_PASSWORD = re.compile(rb'[^"\x00-\x1f\x7f]{0,80}')

Passwords = Mapping[tuple[IPAddress, int], bytes]  # by the peer's address and ASN


class _Secret(msgspec.Struct):
    data: dict[str, bytes] | None = None


def read_passwords(raw: bytes | msgspec.Raw) -> Passwords:
    """Decode the Secret. Kubernetes allows no colon in a key, so an underscore stands for one."""
    passwords = {}
    for key, password in (msgspec.json.decode(raw, type=_Secret).data or {}).items():
        address, _, asn = key.rpartition("-")
        with suppress(ValueError):  # the key names no peer
            passwords[ip_address(address.replace("_", ":")), int(asn)] = password
    return passwords


@dataclass(frozen=True, slots=True)
class Session:
    peer: Peer
    address: IPAddress
    node_ip: IPAddress  # the transport address of the same family
    on_link: bool  # whether the peer is in that address's subnet
    password: bytes | None = field(repr=False)  # empty: no authentication; None: invalid, so it stays down

    @property
    def name(self) -> str:
        """The name of the BIRD protocol."""
        return f"peer_{re.sub('[.:]', '_', str(self.address))}_as{self.peer.asn}"

    @property
    def endpoint(self) -> str:
        host = self.address if self.address.version == 4 else f"[{self.address}]"
        return f"{host}:{self.peer.port}"


class Peering:
    """A policy as it applies to this Node. ``problems`` describes the settings that were rejected."""

    def __init__(
        self,
        policy: Policy,
        node: Node,
        passwords: Passwords,
        node_ips: Sequence[IPAddress],
        subnets: Sequence[IPNetwork],
    ) -> None:
        self.policy = policy
        self.problems: list[str] = []
        self.sessions: dict[str, Session] = {}  # by name
        self.router_id = self._annotated_id(node) or _default_router_id(node.metadata.name, node_ips)
        by_family = {ip.version: ip for ip in node_ips}
        for peer in policy.spec.bgp_peers:
            address = self._parse_address(peer)
            if address is None or address.version not in by_family or address in node_ips:
                continue
            session = Session(
                self._check_timers(peer),
                address,
                by_family[address.version],
                any(address in subnet for subnet in subnets),
                self._check_password(peer, passwords.get((address, peer.asn), b"")),
            )
            self.sessions[session.name] = session

    def _annotated_id(self, node: Node) -> IPv4Address | None:
        if text := (node.metadata.annotations or {}).get(ROUTER_ID_ANNOTATION):
            with suppress(ValueError):
                if not (router_id := IPv4Address(text)).is_unspecified:
                    return router_id
            self.problems.append(
                f"the annotation {ROUTER_ID_ANNOTATION} is ignored: set it to a non-zero IPv4 address"
            )
        return None

    def _parse_address(self, peer: Peer) -> IPAddress | None:
        with suppress(ValueError):
            if is_routable(address := ip_address(peer.address)):
                return address
        self.problems.append(
            f"peer {peer.address[:60]!r} is ignored: use a unicast address that is not loopback or link-local"
        )
        return None

    def _check_timers(self, peer: Peer) -> Peer:
        if (peer.keepalive_interval_seconds or 0) < peer.hold_time_seconds:
            return peer
        self.problems.append(
            f"keepaliveIntervalSeconds of peer {peer.address} is ignored: set it below holdTimeSeconds"
        )
        return msgspec.structs.replace(peer, keepalive_interval_seconds=None)

    def _check_password(self, peer: Peer, password: bytes) -> bytes | None:
        if _PASSWORD.fullmatch(password):
            return password
        self.problems.append(
            f"peer {peer.address} is disabled, because its password in the Secret {SECRET} is invalid: "
            "use at most 80 bytes, without double quotes, line breaks or other control characters"
        )
        return None


def _default_router_id(name: str, node_ips: Sequence[IPAddress]) -> IPv4Address:
    """Return the Node's IPv4 address, or else the 32-bit FNV-1a hash of its name (Antrea v2.7)."""
    for ip in node_ips:
        if isinstance(ip, IPv4Address):
            return ip
    value = 0x811C9DC5
    for byte in name.encode():
        value = (value ^ byte) * 0x01000193 % 2**32
    return IPv4Address(value or 1)
