"""A rule with very many peers is declared in parts, each like a rule with some of them.

All parts have the rule's conjunction id, so their flows add up to those of the whole; what they share
is one flow in the switch. No part holds the event loop for long, and a peer that comes or goes costs its own
part only. Parts wait for ``step``, which has to be called until it is done before a difference is taken.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import NamedTuple

from agent.model import Address, Direction, PolicyRule, ServiceName
from agent.openflow.codec.flow import Flow
from agent.pipeline.programmer import FlowProgrammer

PART = 1000  # peers

Peers = frozenset[Address]
_ANYBODY: Peers = frozenset(map(ipaddress.ip_network, ("0.0.0.0/0", "::/0")))


class _Part(NamedTuple):
    peers: Peers
    pattern: list[Flow]  # the rule's flows if anybody were its peer: they show every change but that of peers


class RuleParts:
    def __init__(self, programmer: FlowProgrammer) -> None:
        self._programmer = programmer
        self._parts: dict[str, list[_Part]] = {}  # by owner, as they are declared
        self._work: dict[str, Iterator[None]] = {}

    def want(self, owner: str, rule: PolicyRule, flows_of: Callable[[PolicyRule], list[Flow]]) -> None:
        """The owner wants the flows of this rule. Raises what ``flows_of`` raises; then nothing changes."""
        ingress = rule.direction is Direction.INGRESS
        peers = rule.sources if ingress else rule.destinations
        # Services stay together: the same one may have other flows the next time.
        if len(peers) <= PART or (not ingress and ServiceName in map(type, peers)):
            self._programmer.want(owner, flows_of(rule))
            self._end_parts(owner)
            return

        def flows_for(some: Peers) -> list[Flow]:
            return flows_of(replace(rule, sources=some) if ingress else replace(rule, destinations=some))

        self._work[owner] = self._declare(owner, peers, flows_for, flows_for(_ANYBODY))
        self._parts.setdefault(owner, [])
        self._programmer.drop(owner)

    def drop(self, owner: str) -> None:
        self._programmer.drop(owner)
        self._end_parts(owner)

    def step(self) -> bool:
        """Declares at most one part; False when nothing was left."""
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

    # At each yield ``_parts`` says what is declared: newer work can take the place of this.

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
