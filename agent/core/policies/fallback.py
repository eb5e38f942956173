"""Substitutes for rules that a node cannot install. None allows a connection that the rule would stop.

A substitute keeps the precedence of its rule, so the rules before it still decide first.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from dataclasses import replace

from msgspec import structs

from agent.core.policies.blocks import networks
from agent.core.policies.objects import IPBlock, Peer, Rule
from agent.net.model import Action, Address, Direction, PolicyRule

SUFFIX = "/closed"  # of a substitute's id

_ALL_NETWORKS = tuple(map(ipaddress.ip_network, ("0.0.0.0/0", "::/0")))
_ANY_PEER = Peer(ip_blocks=tuple(map(IPBlock, _ALL_NETWORKS)))


def for_unsupported(rule: Rule) -> Rule:
    """Return the substitute for a rule that needs a feature which this node lacks."""
    if rule.staged or rule.precedence is None or (rule.action is Action.ALLOW and not rule.layer7):
        return structs.replace(rule, action=None, peer=Peer(), networks=networks(()), services=())
    if rule.unsupported or rule.peer.services:  # the peers cannot be recognized, so any address may be one
        services = () if rule.has_named_ports else rule.services
        rule = structs.replace(
            rule, peer=_ANY_PEER, networks=networks(_ANY_PEER.ip_blocks), services=services
        )
    return structs.replace(rule, action=Action.DROP, layer7=())


def for_rejected(rule: PolicyRule, *, minimal: bool = False) -> Iterator[PolicyRule]:
    """Yield substitutes for a rule that the datapath rejects, the most exact one first.

    ``minimal``: the switch takes no more flows, so the substitute must need as few as possible.
    """
    closed = None if rule.on_node else rule.fail_closed()  # a wider Drop could cut a Node off
    if closed is None:
        return
    closed = replace(closed, id=rule.id + SUFFIX)
    if minimal:
        anywhere = frozenset[Address](_ALL_NETWORKS)
        if rule.direction is Direction.INGRESS:
            yield replace(closed, sources=anywhere, services=())
        else:
            yield replace(closed, destinations=anywhere, services=(), asking=frozenset())
        return
    yield closed
    yield replace(closed, services=())
    # The node has no tables for tiers, and cannot learn the addresses of domain names.
    if closed.asking:
        closed = replace(closed, destinations=frozenset(_ALL_NETWORKS), asking=frozenset())
        yield closed
    yield replace(closed, precedence=None)
    yield replace(closed, precedence=None, services=())
