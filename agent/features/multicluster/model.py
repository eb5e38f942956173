"""The ClusterSet as one Node sees it."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

import msgspec


class LocalGateway(msgspec.Struct, frozen=True):
    """A gateway Node of this cluster."""

    name: str
    gateway_ip: IPv4Address  # the address that other clusters use
    internal_ip: IPv4Address  # the address that this cluster's Nodes use
    service_cidr: IPv4Network | None = None
    elected: bool = False
    public_key: str = ""
    uid: str = ""


class RemoteGateway(msgspec.Struct, frozen=True):
    """A gateway Node of another cluster."""

    gateway_ip: IPv4Address
    tunnel_ip: IPv4Address  # the tunnel's endpoint; differs from gateway_ip only with WireGuard
    public_key: str = ""


class Peer(msgspec.Struct, frozen=True):
    """Another member cluster. A peer that is not ``direct`` gets upstream's packets, with source NAT."""

    cluster_id: str
    direct: bool
    ranges: tuple[IPv4Network, ...]  # routed to it, and accepted as its source addresses
    gateways: tuple[RemoteGateway, ...]  # at most one, unless direct
    answers_probes: bool = True  # false for upstream's agents
    created: str = ""  # RFC 3339; the older peer keeps a contested address
    guarded: tuple[IPv4Network, ...] = ()  # further ranges, dropped while no tunnel leads to it


class Topology(msgspec.Struct, frozen=True):
    node: str
    gateways: tuple[LocalGateway, ...] = ()  # the elected one first
    peers: tuple[Peer, ...] = ()

    @property
    def own(self) -> LocalGateway | None:
        """This Node's Gateway, if it has one."""
        return next((gateway for gateway in self.gateways if gateway.name == self.node), None)

    @property
    def is_elected(self) -> bool:
        return bool(self.gateways) and self.gateways[0].name == self.node

    @property
    def other_gateways(self) -> list[LocalGateway]:
        return [gateway for gateway in self.gateways if gateway.name != self.node]

    def reaches(self, peer: Peer) -> bool:
        """Return whether both clusters have a gateway."""
        return bool(self.gateways and peer.gateways)

    def guarded_ranges(self, peer: Peer) -> tuple[IPv4Network, ...]:
        """Return the peer's ranges whose packets must take a tunnel or be dropped."""
        return peer.ranges if self.reaches(peer) else peer.ranges + peer.guarded

    def serves(self, peer: Peer) -> bool:
        """Return whether this Node exchanges tunnel packets with the peer's gateways."""
        return self.own is not None if peer.direct else self.is_elected

    @property
    def served_peers(self) -> list[Peer]:
        return [peer for peer in self.peers if self.serves(peer)]
