"""Translate a control plane rule into datapath rules.

Group members resolve to addresses, local Pods to OVS ports, named ports to numbers, and ipBlocks to plain
CIDRs. A rule with named ports gets one variant for each set of Pods that resolve them identically.

The functions are pure: the same inputs give the same rules in the same order, with IDs that survive a
restart.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import lru_cache

from agent.core.policies.groups import Group
from agent.core.policies.objects import Member, Networks, Peer, Rule, Service
from agent.net.model import (
    Action,
    Address,
    Direction,
    IPAddress,
    OFPort,
    PodInterface,
    PolicyRule,
    ServiceName,
    ServicePort,
)

Families = frozenset[int]  # the Node's IP families: 4, 6 or both

BOTH_FAMILIES: Families = frozenset((4, 6))

InterfacesOf = Callable[[str, str], Iterable[PodInterface]]  # (namespace, pod) → where it is attached

Addresses = frozenset[Address]
NOTHING: Addresses = frozenset()


def resolve(
    rule: Rule,
    targets: Iterable[Member],
    peers: Callable[[str], Group],
    peer_addresses: Callable[[str], Addresses],
    interfaces_of: InterfacesOf,
    families: Families,
    addresses_of_names: Callable[[tuple[str, ...]], frozenset[IPAddress]] = lambda _: frozenset(),
) -> list[PolicyRule]:
    """Return the datapath rules for ``rule``; none if it has no target on this Node.

    ``targets`` are the members of its AppliedToGroups. ``peers`` looks up an AddressGroup by name, and
    ``peer_addresses`` its addresses in the Node's IP families (cached by the caller, because rules share
    groups). ``addresses_of_names`` returns the cached addresses for FQDN patterns.
    """
    attached: dict[str, tuple[Member, PodInterface]] = {}
    entrances: set[Address] = set()  # Services that the rule is applied to
    on_node = False
    for member in targets:
        if member.type == "Service":
            entrances.add(ServiceName(member.namespace, member.name))
        elif member.type == "Node":  # always this Node
            on_node = rule.precedence is not None  # Kubernetes policies are about pods
        elif key := member.interface_key:
            for interface in interfaces_of(*key):
                if interface.ofport > 0:  # OVS has given the port its number
                    attached.setdefault(interface.name, (member, interface))
    if not (attached or entrances or on_node):
        return []
    blocks = _block_addresses(rule.networks, families)
    found: list[PolicyRule] = []
    if on_node:  # it may have addresses of a family that pods do not have
        everywhere = _block_addresses(rule.networks, BOTH_FAMILIES)
        found.append(_on_node(rule, _addresses(rule.peer, peer_addresses, everywhere)))
    if rule.direction is Direction.INGRESS:
        if attached:
            found += _ingress(rule, list(attached.values()), peer_addresses, _union(blocks, rule.identities))
        if entrances:
            found.append(_at_services(rule, _addresses(rule.peer, peer_addresses, blocks), entrances))
        return _without_noops(found)
    sources = frozenset(each for _, interface in attached.values() for each in _sender(interface, families))
    if not sources:
        return _without_noops(found)
    # FQDN addresses and Services are treated like ipBlocks: they belong to no known Pod.
    named = frozenset(ip for ip in addresses_of_names(rule.peer.fqdns) if ip.version in families)
    blocks = _union(blocks, named, frozenset(rule.peer.services))
    out = _without_noops(_egress(rule, sources, peers, peer_addresses, blocks, families))
    if rule.peer.fqdns:
        ports = frozenset(OFPort(interface.ofport) for _, interface in attached.values())
        out = [replace(variant, asking=ports) for variant in out]
    return _without_noops(found) + out


def _sender(interface: PodInterface, families: Families) -> list[Address]:
    """Return the source matches: a Pod's IPs, or the port of an ExternalNode, which can use any IP."""
    if interface.external:
        return [OFPort(interface.ofport)]
    return [ip for ip in interface.ips if ip.version in families]


def _without_noops(variants: list[PolicyRule]) -> list[PolicyRule]:
    """Drop the datapath rules that have no effect: Antrea-native rules that match nothing."""
    return [variant for variant in variants if variant.isolated or variant.action is not None]


def _ingress(
    rule: Rule,
    attached: Sequence[tuple[Member, PodInterface]],
    peer_addresses: Callable[[str], Addresses],
    blocks: Addresses,
) -> list[PolicyRule]:
    sources = _addresses(rule.peer, peer_addresses, blocks)
    if not rule.has_named_ports:
        ports = _bridge_ports(*(interface.ofport for _, interface in attached))
        return [_variant(rule, sources, ports, _plain(rule.services), isolated=ports)]
    by_services: dict[tuple[ServicePort, ...], set[Address]] = {}
    for member, interface in attached:
        by_services.setdefault(resolve_services(rule.services, member), set()).add(OFPort(interface.ofport))
    return [
        _named_variant(rule, sources, frozenset(ports), services, isolated=frozenset(ports))
        for services, ports in sorted(by_services.items(), key=lambda item: _services_key(item[0]))
    ]


def _at_services(rule: Rule, sources: Addresses, entrances: Iterable[Address]) -> PolicyRule:
    """Return the datapath rule for a rule applied to Services. It matches only numeric endpoint ports."""
    numbers = _plain(tuple(service for service in rule.services if not service.is_named))
    if rule.services and not numbers:
        return _isolation(rule, NOTHING)
    made = _variant(rule, sources, frozenset(entrances), numbers, isolated=NOTHING)
    return replace(made, id=f"{rule.id}/services")


def _on_node(rule: Rule, peers: Addresses) -> PolicyRule:
    ends = (peers, NOTHING) if rule.direction is Direction.INGRESS else (NOTHING, peers)
    made = _variant(rule, *ends, _plain(rule.services), isolated=NOTHING)
    return replace(made, id=f"{rule.id}/node", on_node=True)


def _egress(
    rule: Rule,
    sources: Addresses,
    peers: Callable[[str], Group],
    peer_addresses: Callable[[str], Addresses],
    blocks: Addresses,
    families: Families,
) -> list[PolicyRule]:
    if not rule.has_named_ports:
        destinations = _addresses(rule.peer, peer_addresses, blocks)
        return [_variant(rule, sources, destinations, _plain(rule.services), isolated=sources)]
    # Named ports are resolved per destination Pod. For an ipBlock only the rule's numeric ports apply, and
    # without any it matches nothing.
    by_services: dict[tuple[ServicePort, ...], list[Iterable[Address]]] = {}
    for group in rule.peer.address_groups:
        for member, ips in peers(group).by_ports(families):
            by_services.setdefault(resolve_services(rule.services, member), []).append(ips)
    numbers = tuple(service for service in rule.services if not service.is_named)
    if numbers and blocks:
        by_services.setdefault(_plain(numbers), []).append(blocks)
    variants = [
        _named_variant(rule, sources, NOTHING.union(*destinations), services, isolated=sources)
        for services, destinations in sorted(by_services.items(), key=lambda item: _services_key(item[0]))
        if services
    ]
    # The Pods are isolated even if no port resolves, under an ID that is stable as variants change.
    return [_isolation(rule, sources), *variants]


def _variant(
    rule: Rule,
    sources: Addresses,
    destinations: Addresses,
    services: tuple[ServicePort, ...],
    isolated: Addresses,
) -> PolicyRule:
    if rule.action is None or (rule.peer.is_empty and not rule.identities):
        return _isolation(rule, isolated)
    return PolicyRule(
        id=rule.id,
        policy=rule.policy,
        direction=rule.direction,
        sources=sources,
        destinations=destinations,
        services=services,
        action=rule.action,
        isolated=isolated if rule.precedence is None else NOTHING,
        layer7=rule.layer7,
        precedence=rule.precedence,
        enable_logging=rule.enable_logging,
        name=rule.name,
        log_label=rule.log_label,
        staged=rule.staged,
        ends_connections=rule.ends_connections,
    )


def _named_variant(
    rule: Rule,
    sources: Addresses,
    destinations: Addresses,
    services: tuple[ServicePort, ...],
    isolated: Addresses,
) -> PolicyRule:
    if not services:  # nothing resolved: never widened to all ports
        return _isolation(rule, isolated)
    return PolicyRule(
        id=f"{rule.id}/{_services_key(services)}",
        policy=rule.policy,
        direction=rule.direction,
        sources=sources,
        destinations=destinations,
        services=services,
        action=rule.action if rule.action is not None else Action.ALLOW,
        isolated=isolated if rule.precedence is None else NOTHING,
        layer7=rule.layer7,
        precedence=rule.precedence,
        enable_logging=rule.enable_logging,
        name=rule.name,
        log_label=rule.log_label,
        staged=rule.staged,
        ends_connections=rule.ends_connections,
    )


def _isolation(rule: Rule, isolated: Addresses) -> PolicyRule:
    """Return a datapath rule that matches no traffic. For a Kubernetes policy, it still isolates the Pods."""
    if rule.precedence is not None:
        isolated = NOTHING
    egress = rule.direction is Direction.EGRESS
    return PolicyRule(
        id=f"{rule.id}/none" if rule.has_named_ports else rule.id,
        policy=rule.policy,
        direction=rule.direction,
        sources=isolated if egress else NOTHING,
        destinations=NOTHING if egress else isolated,
        action=None,
        isolated=isolated,
        enable_logging=rule.enable_logging,
        name=rule.name,
        log_label=rule.log_label,
        staged=rule.staged,
        ends_connections=rule.ends_connections,
    )


def resolve_services(services: Iterable[Service], member: Member) -> tuple[ServicePort, ...]:
    """Resolve named ports against the container ports of ``member``, omitting unknown names.

    Both name and protocol must match. If two containers use the same name, the first wins, as upstream.
    """
    resolved: list[ServicePort] = []
    for service in services:
        if not isinstance(service.port, str):
            resolved.append(_port(service))
            continue
        for port in member.ports:
            if port.name == service.port and service.protocol in ("", port.protocol):
                resolved.append(
                    ServicePort(
                        port.protocol,
                        port.port,
                        src_port=service.src_port,
                        src_end_port=service.src_end_port,
                    )
                )
                break
    return _distinct(resolved)


@lru_cache(maxsize=512)
def _plain(services: tuple[Service, ...]) -> tuple[ServicePort, ...]:
    return _distinct(_port(service) for service in services)


def _distinct(services: Iterable[ServicePort]) -> tuple[ServicePort, ...]:
    return tuple(sorted(dict.fromkeys(services), key=_service_key))


def _port(service: Service) -> ServicePort:
    port = service.port
    assert not isinstance(port, str)
    end = service.end_port if service.end_port is not None and service.end_port != port else None
    if service.src_port is None and service.protocol in ("TCP", "UDP", "SCTP"):
        return ServicePort(service.protocol, port, end)
    return ServicePort(
        service.protocol,
        port,
        end,
        service.icmp_type,
        service.icmp_code,
        service.src_port,
        service.src_end_port,
        service.group,
        service.igmp_type,
        service.igmp_group,
    )


def _service_key(service: ServicePort) -> tuple[str, int, int, str]:
    more = ""
    if service.protocol not in ("TCP", "UDP", "SCTP") or service.src_port is not None:
        more = repr(service)
    return (service.protocol or "", service.port or 0, service.end_port or 0, more)


def _services_key(services: Iterable[ServicePort]) -> str:
    return ",".join(
        f"{service.protocol}:{'' if service.port is None else service.port}"
        + (f"-{service.end_port}" if service.end_port else "")
        + (f"<{service.src_port}-{service.src_end_port or ''}" if service.src_port is not None else "")
        for service in services
    )


def _addresses(peer: Peer, peer_addresses: Callable[[str], Addresses], blocks: Addresses) -> Addresses:
    return _union(blocks, *map(peer_addresses, peer.address_groups))


def _block_addresses(networks: Networks, families: Families) -> Addresses:
    return _union(networks.ipv4 if 4 in families else NOTHING, networks.ipv6 if 6 in families else NOTHING)


def _union(*sets: Addresses) -> Addresses:
    """Return the union. A single non-empty set is not copied, so that rules can share large sets."""
    filled = [addresses for addresses in sets if addresses]
    return filled[0] if len(filled) == 1 else NOTHING.union(*filled)


@lru_cache(maxsize=512)
def _bridge_ports(*numbers: int) -> Addresses:
    """Return a set of OVS ports, cached so that rules applied to the same Pods share it."""
    return frozenset(map(OFPort, numbers))


def group_addresses(group: Group, families: Families) -> Addresses:
    return NOTHING.union(*(ips for (family, _), ips in group.addresses.items() if family in families))
