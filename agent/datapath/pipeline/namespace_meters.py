"""Give each Namespace its own meters for the packet-ins of policies.

These flows override the general ones of packet_in_flows, whose meters are then left to cluster-scoped
policies. A packet passes its Namespace's meter, then one that all Namespaces share, and arrives labelled with
the Namespace. Logged and rejected packets count for the policy's Namespace, DNS responses for the Pod's.
The flow exporter's copies of DNS responses first pass a meter of their Pod.
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Callable, Iterator, Mapping

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import KEY_LENGTH
from agent.datapath.openflow.packetins import (
    BACKGROUND,
    BACKGROUND_CONTROLLER_ID,
    CONTROLLER_ID,
    Category,
    label,
)
from agent.datapath.openflow.packetqueue import namespace_rate
from agent.datapath.pipeline import cookies, packet_in_flows
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import NORMAL
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.rule_flows import RuleFlows
from agent.net.model import Action, Direction, PolicyRule
from runtime.quota import Usage

NUMBERS = range(1024, 32768)  # a Namespace needs at most four, and only while it has a Pod on the node
# Meters of one Pod, indexed by its OVS port.
IGMP_METERS = range(NUMBERS.stop, NUMBERS.stop + 65536)
_DNS_COPY_METERS = range(IGMP_METERS.stop, IGMP_METERS.stop + 65536)
EGRESS_BANDWIDTH_METERS = range(_DNS_COPY_METERS.stop, _DNS_COPY_METERS.stop + 65536)
INGRESS_BANDWIDTH_METERS = range(EGRESS_BANDWIDTH_METERS.stop, EGRESS_BANDWIDTH_METERS.stop + 65536)
BACKGROUND_PERCENT = 20  # of the usual rates
POD_PERCENT = 25  # of its Namespace's rate
_ALL = "*"  # in place of a Namespace
_PORT = "port:"  # the same, followed by the OVS port of a Pod
_GENERAL = {
    Category.POLICY: packet_in_flows.POLICY_METER,
    Category.DNS: packet_in_flows.DNS_METER,
    Category.STAGED: packet_in_flows.STAGED_METER,
    Category.DNS_COPY: packet_in_flows.DNS_COPY_METER,
}

_Key = tuple[Category, str]


class NamespaceMeters:
    def __init__(
        self, programmer: FlowProgrammer, rate: int, percent: int, namespace_at: Callable[[int], str]
    ) -> None:
        """Set the rate limits. ``namespace_at`` returns the Namespace of the Pod at an OVS port, or ""."""
        self._programmer = programmer
        self._build = programmer.builder(cookies.Category.NETWORK_POLICY)
        self._rules = RuleFlows(self._build, programmer.node)
        self._rate = rate
        self._namespace_rate = namespace_rate(rate, percent)
        self._namespace_at = namespace_at
        self._numbers: dict[_Key, int] = {}
        self._held: dict[str, frozenset[_Key]] = {}  # by owner
        self._users = Counter[_Key]()

    def set(self, rule: PolicyRule, number: int | None) -> None:
        """Meter the packets that a rule logs or rejects. Raises ValueError for an invalid rule."""
        namespace = rule.policy.namespace
        if not (
            namespace and (rule.staged or rule.enable_logging or rule.layer7 or rule.action is Action.REJECT)
        ):
            self.delete(rule.id)
            return
        self._rules.check(rule)
        owner = f"meters/{rule.id}"
        self.hold(owner, Category.STAGED if rule.staged else Category.POLICY, [namespace])
        if not rule.staged:
            up, do = r.OUTPUT.match(r.TO_CONTROLLER), self.actions(Category.POLICY, namespace)
            matches = self._matches(rule, number)
            self._programmer.set_flows(
                owner, [self._build.flow(t.OUTPUT, NORMAL + 1, up, *each, do=do) for each in matches]
            )

    def delete(self, rule_id: str) -> None:
        self._drop(f"meters/{rule_id}")

    def set_dns(self, rule: PolicyRule) -> None:
        """Meter the DNS responses to the Pods of an fqdn rule."""
        owner = f"dns-meters/{rule.id}"
        pods = {port.number: name for port in rule.asking if (name := self._namespace_at(port.number))}
        self.hold(owner, Category.DNS, list(pods.values()))
        flows = [
            self._build.flow(
                t.ANTREA_POLICY_INGRESS_RULE,
                packet_in_flows.DNS_PRIORITY + 1,
                m.conj_id(packet_in_flows.DNS_CONJUNCTION),
                r.TARGET_PORT.match(port),
                do=self.actions(Category.DNS, namespace),
                goto=t.INGRESS_METRIC,
            )
            for port, namespace in pods.items()
        ]
        self._programmer.set_flows(owner, flows)

    def delete_dns(self, rule_id: str) -> None:
        self._drop(f"dns-meters/{rule_id}")

    def actions(self, category: Category, namespace: str) -> tuple[bytes, ...]:
        """Return the actions that send a packet to the agent through its Namespace's meters.

        The meters must already be allocated, for example by ``set``.
        """
        names = (namespace, _ALL) if self._programmer.node.meters else ()
        controller = BACKGROUND_CONTROLLER_ID if category in BACKGROUND else CONTROLLER_ID
        send = a.controller(controller, label(category, namespace), pause=category is Category.DNS)
        return (*(a.meter(self._numbers[category, name]) for name in names), send)

    def general_meters(self) -> Mapping[int, int]:
        """Map each Namespace meter's ID to the Node-wide meter under which its drops are reported."""
        return {number: _GENERAL[category] for (category, _), number in self._numbers.items()}

    def usage(self) -> Usage:
        names = [name for (_, name), number in self._numbers.items() if number in NUMBERS]
        counts = Counter(name for name in names if name != _ALL)
        return Usage(len(names), len(NUMBERS), max(counts.values(), default=0))

    def _matches(self, rule: PolicyRule, number: int | None) -> Iterator[tuple[bytes, ...]]:
        """Yield the matches that identify the rule's logged or rejected packets in the Output table."""
        tables, table_number = TABLES[rule.direction], self._build.layout.number
        not_denied = r.DENIED.match(0)
        for isolation in self._rules.rule(rule, None):
            table = r.PACKET_IN_TABLE.match(table_number(tables.default))
            yield (
                not_denied,
                table,
                r.DISPOSITION.match(packet_in_flows.Disposition.DROP),
                isolation.key[KEY_LENGTH:],
            )
        if number is None:
            return
        denies = rule.action in (Action.DROP, Action.REJECT)
        if denies or rule.layer7:
            yield r.DENIED.match(1), r.DENIED_CONJUNCTION.match(number)
        if rule.enable_logging and not denies:
            register = r.INGRESS_CONJUNCTION if rule.direction is Direction.INGRESS else r.EGRESS_CONJUNCTION
            table = r.PACKET_IN_TABLE.match(table_number(tables.of(rule.precedence)))
            yield not_denied, table, register.match(number)

    def hold(self, owner: str, category: Category, namespaces: list[str]) -> None:
        """Allocate these Namespaces' meters, and keep them until the owner calls ``release``.

        Deleting a meter earlier would also delete the flows that use it.
        """
        keys = frozenset((category, name) for name in (*namespaces, _ALL))
        for key in sorted(keys - self._numbers.keys()):
            number = self._numbers[key] = self._free_number(key)
            if self._programmer.node.meters:
                rate = self._rate_of(*key)
                self._programmer.want_meter("namespace-meters", packet_in_flows.meter(number, rate))
        self._users.update(keys)
        self.release(owner)
        self._held[owner] = keys

    def hold_dns_copies(self, owner: str, namespace: str, ofport: int) -> tuple[bytes, ...]:
        """Allocate the meters of a Pod and its Namespace, and return ``actions`` behind the Pod's meter.

        The datapath must have meters.
        """
        category, name = Category.DNS_COPY, f"{_PORT}{ofport}"
        self.hold(owner, category, [namespace, name])
        return a.meter(self._numbers[category, name]), *self.actions(category, namespace)

    def _rate_of(self, category: Category, name: str) -> int:
        rate = self._rate if name == _ALL else self._namespace_rate
        if category in BACKGROUND:
            rate = namespace_rate(rate, BACKGROUND_PERCENT)
        return namespace_rate(rate, POD_PERCENT) if name.startswith(_PORT) else rate

    def _drop(self, owner: str) -> None:
        if owner in self._held:
            self._programmer.remove_owner(owner)
            self.release(owner)

    def release(self, owner: str) -> None:
        for key in self._held.pop(owner, ()):
            self._users[key] -= 1
            if not self._users[key]:
                del self._users[key]
                self._programmer.forget_meter(self._numbers.pop(key))

    def _free_number(self, key: _Key) -> int:
        """Return a free meter ID. The search starts at a hash, so IDs survive restarts unless they
        collide.
        """
        if key[1].startswith(_PORT):  # Pods are too many for hashes without collisions
            return _DNS_COPY_METERS[int(key[1].removeprefix(_PORT))]
        start, used = zlib.crc32(label(*key)), frozenset(self._numbers.values())
        for offset in range(len(NUMBERS)):
            if (number := NUMBERS[(start + offset) % len(NUMBERS)]) not in used:
                return number
        raise ValueError(f"All {len(NUMBERS)} meters for Namespaces are in use on this Node.")
