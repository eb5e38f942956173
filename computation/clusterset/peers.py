"""Decide how a member reaches each other member: directly, with address translation, or not at all.

A direct path routes the peer's Pod ranges; a translated path routes its Service range. Either is usable if
those ranges are free here. Each member publishes the paths that it cannot use, so that both ends agree.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address, IPv4Network, collapse_addresses
from typing import Any

from apis.multicluster import details, names
from apis.multicluster.details import MAX_GATEWAYS, MAX_POD_CIDRS, ClusterDetails
from apis.multicluster.names import DIRECT, REFUSED, TRANSLATED
from apis.multicluster.tunnels import TUNNEL_RANGE, tunnel_address
from computation.clusterset.claims import PRIVATE, RESERVED, Claims, is_within

SHORTEST_PREFIX = 8
NO_GATEWAY = "NoGateway"
Networks = tuple[IPv4Network, ...]


@dataclass(frozen=True, slots=True)
class Cluster:
    """What a member announces. ``details`` is None for a member that runs Antrea."""

    id: str
    services: Networks = ()
    pods: Networks = ()  # for direct paths
    announced_pods: Networks = ()  # the configured podCIDRs, for translated paths
    hosts: Networks = ()  # gateway addresses; in the local cluster, all Node addresses
    details: ClusterDetails | None = None
    public_keys: frozenset[str] = frozenset()
    unusable: Mapping[str, tuple[str, ...]] = field(default_factory=dict)  # its paths, by peer
    created: str = ""
    allowed: Networks = ()  # in the local cluster, the ranges that peers may claim; if empty, any

    def ranges(self, path: str) -> Networks:
        return {DIRECT: self.pods, TRANSLATED: self.services + self.announced_pods}.get(path, ())


@dataclass(frozen=True, slots=True)
class Decision:
    path: str
    reason: str
    message: str
    ranges: Networks = ()  # routed to the peer
    unusable: tuple[str, ...] = ()  # the paths that this cluster rules out
    guarded: Networks = ()  # dropped while no tunnel leads to the peer
    warning: str = ""  # names the peer's public ranges, unless this cluster allows them explicitly


def parse_cluster(
    info: Mapping[str, Any], annotations: Mapping[str, str] | None, created: str = ""
) -> Cluster:
    """Parse a ClusterInfo and the annotations of its export or import. Raises ValueError."""
    ours = details.cluster_details(annotations)
    gateways = [each.get("gatewayIP", "") for each in info.get("gatewayInfos") or ()]
    pods = [each for each in info.get("podCIDRs") or () if each]
    if not 0 < len(gateways) <= MAX_GATEWAYS or len(pods) > MAX_POD_CIDRS:
        raise ValueError(f"it must list 1 to {MAX_GATEWAYS} gateways and at most {MAX_POD_CIDRS} podCIDRs")
    keys = [(info.get("wireGuard") or {}).get("publicKey", "")]
    for each in ours.gateways if ours else ():
        gateways.append(each.gateway_ip)
        keys.append(each.public_key)
    return Cluster(
        info.get("clusterID", ""),
        _networks([info.get("serviceCIDR", "")]),
        _networks(ours.pod_cidrs if ours else ()),
        _networks(pods),
        tuple(IPv4Network(IPv4Address(each)) for each in dict.fromkeys(gateways)),
        ours,
        frozenset(filter(None, keys)),
        details.decode(annotations, names.UNUSABLE_PATHS, dict[str, tuple[str, ...]]) or {},
        created,
    )


def _networks(texts: Iterable[str]) -> Networks:
    return tuple(IPv4Network(each, strict=False) for each in texts)


def decide(
    local: Cluster,
    peers: Iterable[Cluster],
    accepted: Iterable[tuple[Cluster, str]] = (),
    pod_endpoints: bool = False,
    guarded: Mapping[str, Networks] | None = None,
) -> dict[str, Decision]:
    """Return the decision for each peer, by cluster ID.

    ``accepted`` has the peers and paths now in use. Their addresses stay theirs, so a member cannot displace
    another by changing its export. Free addresses go to the oldest claimant.
    ``pod_endpoints`` means that translated paths need the Pod ranges too.
    ``guarded`` has the ranges now guarded for each member. A member keeps them while it is refused, or is
    missing from ``peers`` because it has no gateway.
    """
    ordered = sorted(peers, key=lambda peer: (peer.created, peer.id))
    present = {peer.id for peer in ordered}
    planner, guarded = _Planner(local, pod_endpoints), guarded or {}
    disconnected = set(guarded)
    for peer, path in sorted(accepted, key=lambda pair: pair[0].id):
        if peer.id in present and path != REFUSED:
            planner.claim(peer, peer.ranges(path))
            disconnected.discard(peer.id)
    for name in sorted(disconnected):
        planner.claim(Cluster(name), guarded[name])
    decisions = {peer.id: planner.decide(peer) for peer in ordered}
    for name in sorted(guarded.keys() - present):
        message = f"Cluster {name} has no Gateway. Annotate a Ready Node there with {names.GATEWAY}=true."
        decisions[name] = Decision(REFUSED, NO_GATEWAY, message)
    services = {peer.id: peer.services for peer in ordered}
    for name, decision in decisions.items():
        ranges = guarded.get(name, ()) if decision.path == REFUSED else decision.ranges + services[name]
        foreign = planner.foreign(ranges)
        warning = "" if local.allowed else _public_ranges(name, foreign)
        decisions[name] = replace(decision, guarded=foreign, warning=warning)
    return decisions


def _public_ranges(cluster_id: str, ranges: Networks) -> str:
    public = [str(each) for each in ranges if not is_within(each, PRIVATE)]
    more = f" and {len(public) - 3} more ranges" if len(public) > 3 else ""
    if not public:
        return ""
    return (
        f"Cluster {cluster_id} claims the public addresses {', '.join(public[:3])}{more}, so this cluster's "
        "packets for them can go to that cluster, or be dropped."
    )


class _Planner:
    def __init__(self, local: Cluster, pod_endpoints: bool) -> None:
        self._local = local
        self._pod_endpoints = pod_endpoints
        self._allowed = tuple(collapse_addresses(local.allowed))
        self._claims = Claims()
        self._keys = dict.fromkeys(local.public_keys, local.id)
        self._tunnels: dict[IPv4Address, str] = {}  # cluster IDs by address inside WireGuard
        self._fixed = []  # separate, because these may overlap each other
        for networks, owner in (
            (RESERVED, "a reserved range"),
            ((TUNNEL_RANGE,) if local.public_keys else (), "reserved for WireGuard"),
            (local.services, f"the Services of cluster {local.id}"),
            (local.pods + local.announced_pods, f"the Pods of cluster {local.id}"),
            (local.hosts, f"Nodes of cluster {local.id}"),
        ):
            self._fixed.append(Claims())
            self._fixed[-1].add(networks, owner)

    def claim(self, peer: Cluster, ranges: Networks) -> None:
        claimed = (*filter(self._is_allowed, ranges), *peer.hosts)
        free = [each for each in claimed if not self._claims.overlap(each)]
        self._claims.add(free, f"cluster {peer.id}")
        for key in peer.public_keys:
            self._keys.setdefault(key, peer.id)
        for host in peer.hosts:
            self._tunnels.setdefault(tunnel_address(host[0]), peer.id)

    def decide(self, peer: Cluster) -> Decision:
        self._claims.release(f"cluster {peer.id}")
        decision = self._choose(peer)
        if decision.path != REFUSED:
            self.claim(peer, decision.ranges)
        return decision

    def foreign(self, networks: Networks) -> Networks:
        """Return the valid and allowed ranges that overlap nothing in this cluster."""
        return tuple(
            each
            for each in filter(self._is_allowed, dict.fromkeys(networks))
            if each.prefixlen >= SHORTEST_PREFIX and not any(claims.overlap(each) for claims in self._fixed)
        )

    def _is_allowed(self, network: IPv4Network) -> bool:
        return not self._allowed or is_within(network, self._allowed)

    def _choose(self, peer: Cluster) -> Decision:
        if problem := tunnel_mismatch(self._local, peer):
            return Decision(REFUSED, "TunnelMismatch", problem)
        overlap = self._overlap(peer, "gateway address", peer.hosts)
        if problem := overlap or self._shared_key(peer) or self._shared_tunnel(peer):
            return Decision(REFUSED, "GatewayConflict", problem, unusable=(DIRECT, TRANSLATED))
        announced = self._range_problem(peer, "Pod range", peer.announced_pods)
        problems = {
            DIRECT: self._range_problem(peer, "Pod range", peer.pods),
            TRANSLATED: self._range_problem(peer, "Service range", peer.services)
            or (announced if self._pod_endpoints else ""),
        }
        unusable = tuple(path for path, problem in problems.items() if problem)
        for path in problems.keys() - unusable:
            if path in peer.unusable.get(self._local.id, ()):
                problems[path] = f"Cluster {peer.id} rules out a {path} path; its ClusterInfoImport says why."
        if peer.pods and self._local.pods and not problems[DIRECT]:
            return Decision(
                DIRECT, "Direct", "Pods reach each other with their own addresses.", peer.pods, unusable
            )
        if problems[TRANSLATED]:
            remedy = "Give the clusters distinct ranges"
            remedy += ", and list them in allowedPeerCIDRs." if self._allowed else "."
            message = _join(*problems.values(), remedy)
            return Decision(REFUSED, "RangeOverlap", message, (), unusable)
        message = _join(problems[DIRECT], announced, "The elected gateways translate addresses.")
        return Decision(
            TRANSLATED,
            "Translated",
            message,
            peer.services if announced else peer.ranges(TRANSLATED),
            unusable,
        )

    def _range_problem(self, peer: Cluster, what: str, networks: Networks) -> str:
        for network in networks:
            if not self._is_allowed(network):
                return f"The {what} {network} of cluster {peer.id} is outside allowedPeerCIDRs."
        return self._overlap(peer, what, networks)

    def _overlap(self, peer: Cluster, what: str, networks: Networks) -> str:
        for network in networks:
            if network.prefixlen < SHORTEST_PREFIX:
                return f"The {what} {network} of cluster {peer.id} is larger than a /{SHORTEST_PREFIX}."
            for claims in (*self._fixed, self._claims):
                if found := claims.overlap(network):
                    return f"The {what} {network} of cluster {peer.id} overlaps {found[0]} ({found[1]})."
        return ""

    def _shared_key(self, peer: Cluster) -> str:
        others = {self._keys.get(key, peer.id) for key in peer.public_keys} - {peer.id}
        return f"Cluster {peer.id} announces a WireGuard key of cluster {min(others)}." if others else ""

    def _shared_tunnel(self, peer: Cluster) -> str:
        for host in peer.hosts if self._local.public_keys else ():
            if (other := self._tunnels.get(tunnel_address(host[0]), peer.id)) != peer.id:
                return (
                    f"The gateway {host[0]} of cluster {peer.id} gets the same address inside WireGuard as "
                    f"one of cluster {other}. Give it another address."
                )
        return ""


def _join(*sentences: str) -> str:
    return " ".join(dict.fromkeys(filter(None, sentences)))


def tunnel_mismatch(local: Cluster, peer: Cluster) -> str:
    """Name a tunnel setting that is known to differ. Antrea's members reveal only their encryption."""
    here = local.details or ClusterDetails()
    there = peer.details or ClusterDetails(encryption="wireGuard" if peer.public_keys else "none")
    for key, own, other in (
        ("tunnelType", here.tunnel_type, there.tunnel_type),
        ("tunnelPort", here.tunnel_port, there.tunnel_port),
        ("multicluster.trafficEncryptionMode", here.encryption, there.encryption),
    ):
        if own and other and own != other:
            return f"{key} is {other} in cluster {peer.id}, but {own} in cluster {local.id}. Use one value."
    return ""
