"""Split a rule with very many peers into parts, each with a subset of the peers.

All parts use the rule's conjunction ID, so their flows add up to the whole rule, and shared flows are
installed once. No part blocks the event loop for long, and a peer change rebuilds only one part. Call
``step`` until it returns False before each commit.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.net.model import Address, Direction, PolicyRule, ServiceName

PART = 1000  # peers

Peers = frozenset[Address]
_ANY_ADDRESS: Peers = frozenset(map(ipaddress.ip_network, ("0.0.0.0/0", "::/0")))


class _Part(NamedTuple):
    peers: Peers
    pattern: list[Flow]  # the rule's flows for a wildcard peer; detects changes other than to the peers


class RuleParts:
    def __init__(self, programmer: FlowProgrammer) -> None:
        self._programmer = programmer
        self._parts: dict[str, list[_Part]] = {}  # by owner, as they are declared
        self._work: dict[str, Iterator[None]] = {}

    def want(self, owner: str, rule: PolicyRule, flows_of: Callable[[PolicyRule], list[Flow]]) -> None:
        """Declare a rule's flows for the owner. If ``flows_of`` raises, nothing changes."""
        ingress = rule.direction is Direction.INGRESS
        peers = rule.sources if ingress else rule.destinations
        # Service peers are never split: their flows can change while the peers stay the same.
        if len(peers) <= PART or (not ingress and ServiceName in map(type, peers)):
            self._programmer.set_flows(owner, flows_of(rule))
            self._end_parts(owner)
            return

        def flows_for(some: Peers) -> list[Flow]:
            return flows_of(replace(rule, sources=some) if ingress else replace(rule, destinations=some))

        self._work[owner] = self._declare(owner, peers, flows_for, flows_for(_ANY_ADDRESS))
        self._parts.setdefault(owner, [])
        self._programmer.remove_owner(owner)

    def common_flows(self, owner: str) -> Sequence[Flow]:
        """Return at least those flows of a rule that do not depend on its peers."""
        parts = self._parts.get(owner)
        return parts[0].pattern if parts else self._programmer.flows(owner)

    def drop(self, owner: str) -> None:
        self._programmer.remove_owner(owner)
        self._end_parts(owner)

    def step(self) -> bool:
        """Declare the flows for the next subset of a large rule's peers. Return False if none was pending."""
        if not self._work:
            return False
        owner, work = next(iter(self._work.items()))
        try:
            next(work)
        except StopIteration:
            del self._work[owner]
        return True

    def _end_parts(self, owner: str) -> None:
        if owner in self._parts:
            self._work[owner] = self._remove(owner)

    # ``_parts`` matches the declared flows at each yield, so newer work can replace these generators.

    def _declare(
        self, owner: str, peers: Peers, flows_for: Callable[[Peers], list[Flow]], pattern: list[Flow]
    ) -> Iterator[None]:
        parts, new = self._parts[owner], set(peers)
        for part in parts:
            new -= part.peers
            yield
        number = 0
        while new or number < len(parts):
            if number == len(parts):
                parts.append(_Part(frozenset(), pattern))
            some = parts[number].peers
            if not some <= peers:
                some &= peers
            if room := min(len(new), PART - len(some)):
                some |= {new.pop() for _ in range(room)}
            if parts[number] != (some, pattern):
                self._programmer.want_part(owner, number, flows_for(some) if some else ())
                parts[number] = _Part(some, pattern)
            number += 1
            yield

    def _remove(self, owner: str) -> Iterator[None]:
        parts = self._parts[owner]
        while parts:
            parts.pop()
            self._programmer.want_part(owner, len(parts), ())
            yield
        del self._parts[owner]
