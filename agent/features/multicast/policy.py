"""Evaluate, count and log the policy rules for IGMP: egress for reports, and ingress for queries."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Address
from typing import NamedTuple

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category, label
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.packet_in_flows import Disposition, Reason, note
from agent.datapath.pipeline.policy_tables import TABLES
from agent.features.multicast import igmp
from agent.net.model import Action, Address, Direction, OFPort, PodInterface, PolicyRule, Precedence

_Selector = tuple[int | None, int | None]  # IGMP type and group; None matches any
_FIRST = Precedence(-1, 0, 0)  # for the substitute of a rule that could not be installed


class Entry(NamedTuple):
    order: tuple[Precedence, bool, str]
    number: int
    rule: PolicyRule


class IGMPPolicy:
    """``send`` injects a frame with OpenFlow actions. ``on_change`` gets the subjects of a changed rule."""

    def __init__(
        self,
        layout: t.Layout,
        send: Callable[[bytes, bytes], None],
        on_change: Callable[[Iterable[Address]], None],
    ) -> None:
        self._layout = layout
        self._send = send
        self._on_change = on_change
        self._entries: dict[str, Entry] = {}
        # For each subject, the first enforced (False) and staged (True) rule of each selector.
        self._cache: dict[Address, dict[tuple[bool, _Selector], Entry]] = {}
        self._counts: dict[str, tuple[PolicyRule, int, int]] = {}
        self.counting = False

    def set_rule(self, rule_id: str, rule: PolicyRule | None, number: int | None) -> None:
        """Record a rule that has been installed, or deleted (None)."""
        old, new = self._entries.pop(rule_id, None), None
        if rule is not None and number is not None and any(_selectors(rule)):
            order = rule.precedence or _FIRST, rule.action is Action.ALLOW, rule_id
            new = self._entries[rule_id] = Entry(order, number, rule)
        if old != new:
            self._cache.clear()
            for entry in filter(None, (old, new)):
                self._on_change(_subjects(entry.rule))

    def evaluate(self, pod: PodInterface, igmp_type: int, group: int) -> tuple[bool, list[Entry]]:
        """Return whether a message is allowed, with the deciding rule and any staged rule before it."""
        if not self._entries:
            return True, []
        subjects = (OFPort(pod.ofport),) if igmp_type == igmp.QUERY else pod.ips
        selectors = (igmp_type, group), (igmp_type, None), (None, group), (None, None)
        matches = sorted(
            entry
            for index in map(self._index, subjects)
            for staged in (False, True)
            for selector in selectors
            if (entry := index.get((staged, selector)))
        )
        first_staged = [entry for entry in matches[:1] if entry.rule.staged]
        enforced = [entry for entry in matches if not entry.rule.staged][:1]
        return all(entry.rule.action is Action.ALLOW for entry in enforced), first_staged + enforced

    def _index(self, subject: Address) -> dict[tuple[bool, _Selector], Entry]:
        if subject not in self._cache:
            entries = (each for each in self._entries.values() if subject in _subjects(each.rule))
            self._cache[subject] = {
                (entry.rule.staged, selector): entry
                for entry in sorted(entries, reverse=True)
                for selector in _selectors(entry.rule)
            }
        return self._cache[subject]

    def record(self, entries: Iterable[Entry], frame: bytes) -> None:
        """Count and log a message once for each of the rules."""
        for number, rule in {entry.number: entry.rule for entry in entries}.items():
            if self.counting:
                _, packets, size = self._counts.get(rule.id, (rule, 0, 0))
                self._counts[rule.id] = rule, packets + 1, size + len(frame)
            if rule.enable_logging or (rule.staged and rule.action is not Action.ALLOW):
                self._send(frame, self._log_actions(rule, number))

    def take_counts(self) -> list[tuple[PolicyRule, int, int]]:
        counts, self._counts = self._counts, {}
        return list(counts.values())

    def _log_actions(self, rule: PolicyRule, number: int) -> bytes:
        """Return actions that send a packet to the audit log in the same way as the rule's own flows."""
        allowed = rule.action is Action.ALLOW
        table = self._layout.number(TABLES[rule.direction].of(rule.precedence))
        disposition = Disposition.ALLOW if allowed else Disposition.DROP
        actions = b"".join(note(table, Reason.LOG, disposition, alone=True))
        if rule.staged:
            userdata = label(Category.STAGED, rule.policy.namespace)
            return actions + r.STAGED_RULE.load(number) + a.controller(CONTROLLER_ID, userdata)
        if allowed:
            ingress = rule.direction is Direction.INGRESS
            actions += (r.INGRESS_CONJUNCTION if ingress else r.EGRESS_CONJUNCTION).load(number)
        else:
            actions += r.DENIED.load(1) + r.DENIED_CONJUNCTION.load(number)
        return actions + a.resubmit(self._layout.number(t.OUTPUT))


def _subjects(rule: PolicyRule) -> frozenset[Address]:
    return rule.destinations if rule.direction is Direction.INGRESS else rule.sources


def _selectors(rule: PolicyRule) -> Iterator[_Selector]:
    for service in rule.services:
        if service.protocol == "IGMP":
            with suppress(ValueError):  # an IPv6 group matches no IGMP message
                group = int(IPv4Address(service.igmp_group)) if service.igmp_group else None
                yield service.igmp_type, group
