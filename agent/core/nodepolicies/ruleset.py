"""Render Node policy rules as nftables text. No I/O.

    chain ingress   incoming traffic: the exemptions, then the rules in order of precedence
    chain egress    outgoing traffic, likewise
    chain staged-…  the same, including staged rules: counts and logs, but accepts everything
    chain rule-N    the alternatives of a rule that has several ports or protocols
    chain refuse    the Reject action; sends a reset, because TCP over IPv6 reacts slowly to ICMP
    set rule-N-V    a rule's peer addresses (IPvV), which change as Pods come and go

CIDRs are inline, because they change only with the rule.

Established and related traffic, loopback, IPv6 neighbor discovery and Antrea's own traffic (``exceptions``)
are exempt. Upstream does not exempt neighbor discovery, so there a drop-all rule breaks IPv6 to the Node.

User-supplied names, labels and protocols are sanitized so that they cannot break out of a string.
"""

from __future__ import annotations

import ipaddress
import itertools
import re
from collections.abc import Iterable, Mapping, Set

import msgspec

from agent.core.policies.wire import unenforced
from agent.net.model import Action, Direction, IPNetwork, PolicyRule, ServicePort

LOGS_PER_SECOND = 100  # rate limit per rule in the kernel log
LONGEST_LABEL = 12  # characters; the kernel cuts off long prefixes (Antrea)
LONGEST_COMMENT = 127
_ODD = re.compile(r"[^A-Za-z0-9 .,_:/-]")

NEIGHBORS = "nd-router-solicit, nd-router-advert, nd-neighbor-solicit, nd-neighbor-advert"

_CHAINS = {
    Direction.INGRESS: ("ingress", "input", "iifname", "saddr"),
    Direction.EGRESS: ("egress", "output", "oifname", "daddr"),
}
_VERDICTS = {Action.ALLOW: "accept", Action.DROP: "drop", Action.REJECT: "jump refuse"}
_REFUSE = (
    "  chain refuse {",
    "    meta l4proto tcp reject with tcp reset",
    "    reject",
    "  }",
)
_FAMILIES = ((4, "ip", "ipv4"), (6, "ip6", "ipv6"))
_PORTS = ("tcp", "udp", "sctp")


class Ruleset(msgspec.Struct, frozen=True):
    """The contents of the nftables table."""

    chains: str = ""
    sets: Mapping[str, Set[str]] = msgspec.field(default_factory=dict)  # addresses by the name of their set
    counters: tuple[PolicyRule, ...] = ()  # the rule of each counter, in order

    def text(self) -> str:
        """Return the table body, including the sets, in nft syntax."""
        lines = []
        for name, addresses in self.sets.items():
            elements = f"elements = {{ {', '.join(sorted(addresses))} }}; "
            lines.append(f"  set {name} {{ typeof {_type(name)}; {elements}}}\n")
        return f"{''.join(lines)}{self.chains}"

    def is_like(self, other: Ruleset) -> bool:
        """Return whether the two rulesets are equal except for the addresses in their nftables sets."""
        return self.chains == other.chains and self.sets.keys() == other.sets.keys()

    @property
    def base_chain(self) -> str:
        """The name of one chain that has a hook."""
        return self.chains.partition(" {\n    type filter hook ")[0].rpartition(" ")[2]

    def changed_sets(self, since: Ruleset) -> dict[str, str]:
        """Return the ``typeof`` of each set that ``changes`` updates."""
        return {name: _type(name) for name, addresses in self.sets.items() if addresses != since.sets[name]}

    def changes(self, since: Ruleset, table: str) -> str:
        """Return the nft commands that update the address sets of ``since``, an otherwise equal ruleset."""
        lines = []
        for name, addresses in self.sets.items():
            before = since.sets[name]
            for command, elements in (("delete", before - addresses), ("add", addresses - before)):
                if elements:
                    lines.append(f"{command} element {table} {name} {{ {', '.join(sorted(elements))} }}\n")
        return "".join(lines)


def check(rule: PolicyRule) -> None:
    """Raise ValueError if a port or ICMP number is out of range: nft would reject the whole table."""
    for service in rule.services:
        for name, first, last, most in (
            ("port", service.port, service.end_port, 65535),
            ("source port", service.src_port, service.src_end_port, 65535),
            ("ICMP type", service.icmp_type, None, 255),
            ("ICMP code", service.icmp_code, None, 255),
        ):
            if first is not None and not 0 <= first <= (first if last is None else last) <= most:
                shown = first if last is None else f"{first}-{last}"
                raise ValueError(unenforced(rule.name, f"there is no {name} {shown}", "on this Node"))


def ruleset(rules: Iterable[PolicyRule], exceptions: Iterable[str] = ()) -> Ruleset:
    """Render the rules deterministically, omitting those without peers. Packets that match ``exceptions``
    bypass all rules.
    """
    ordered = sorted(rules, key=lambda rule: (rule.precedence, rule.id))
    lines: list[str] = []
    sets: dict[str, Set[str]] = {}
    counters: list[PolicyRule] = []
    for staged, (direction, (name, hook, device, _)) in itertools.product((False, True), _CHAINS.items()):
        prefix = "staged-" if staged else ""
        if staged and not any(rule.staged and rule.direction is direction for rule in ordered):
            continue
        core: list[str] = []
        in_core: list[PolicyRule] = []
        for number, rule in enumerate(ordered):
            if rule.direction is direction and (staged or not rule.staged):
                then = _statements(rule) if rule.staged == staged else ["accept"]
                entries, chain = _rule(rule, f"{prefix}rule-{number}", then, sets)
                core += entries
                lines += chain
                counted = [rule for line in chain or entries if " counter " in line.partition('"')[0]]
                (counters if chain else in_core).extend(counted)
        if core:
            lines += [
                f"  chain {prefix}{name} {{",
                f"    type filter hook {hook} priority filter{' - 1' if staged else ''}; policy accept;",
                "    ct state established,related accept",
                f'    {device} "lo" accept',
                f"    icmpv6 type {{ {NEIGHBORS} }} accept",
                *(f"    {exception} accept" for exception in exceptions),
                *core,
                "  }",
            ]
            counters += in_core
    if any(_VERDICTS[Action.REJECT] in line for line in lines):
        lines = [*_REFUSE, *lines]
    return Ruleset("".join(f"{line}\n" for line in lines), sets, tuple(counters))


def _rule(
    rule: PolicyRule, name: str, then: list[str], sets: dict[str, Set[str]]
) -> tuple[list[str], list[str]]:
    """Return the rule's lines for the main chain, and its own chain if any. Add its IPs to ``sets``."""
    places = _peer_matches(rule, name, sets)
    services = [match for service in rule.services for match in _matches(service)] or [""]
    chain: list[str] = []
    if places and len(services) > 1:
        chain = [f"  chain {name} {{", *(f"    {one}{each}" for one in services for each in then), "  }"]
        services, then = [""], [f"jump {name}"]
    comment = _plain(f"Antrea: rule {rule.name}, policy {rule.policy}")[:LONGEST_COMMENT]
    return [f'    {place}{services[0]}{one} comment "{comment}"' for place in places for one in then], chain


def _statements(rule: PolicyRule) -> list[str]:
    """Return the log and verdict statements. Each needs its own nft rule: an exceeded limit ends a rule."""
    assert rule.action is not None
    verdict = f"counter {'accept' if rule.staged else _VERDICTS[rule.action]}"
    if not (rule.enable_logging or (rule.staged and rule.action is not Action.ALLOW)):
        return [verdict]
    letter = "I" if rule.direction is Direction.INGRESS else "O"
    word = f"Would{rule.action.value}" if rule.staged else rule.action.value
    prefix = f"Antrea:{letter}:{word}:{_plain(rule.log_label)[:LONGEST_LABEL]}:"
    if rule.staged:
        named = f"{prefix} policy={_plain(str(rule.policy))} rule={_plain(rule.name)}"
        prefix = f"{named[: LONGEST_COMMENT - 1]} "
    return [f'limit rate {LOGS_PER_SECOND}/second log prefix "{prefix}"', verdict]


def _peer_matches(rule: PolicyRule, name: str, sets: dict[str, Set[str]]) -> list[str]:
    """Return alternative matches that together cover the rule's peer addresses."""
    peers = rule.sources if rule.direction is Direction.INGRESS else rule.destinations
    side = _CHAINS[rule.direction][3]
    found: list[str] = []
    for version, family, protocol in _FAMILIES:
        networks: list[IPNetwork] = []
        hosts: set[str] = set()
        for peer in peers:
            if getattr(peer, "version", 0) != version:
                continue
            if isinstance(peer, ipaddress.IPv4Network | ipaddress.IPv6Network):
                networks.append(peer)
            else:
                hosts.add(str(peer))
        collapsed = list(ipaddress.collapse_addresses(networks))  # type: ignore[type-var]  # nft takes no overlaps
        if collapsed and collapsed[0].prefixlen == 0:
            found.append(f"meta nfproto {protocol} ")
            continue
        if collapsed:
            found.append(f"{family} {side} {{ {', '.join(map(str, collapsed))} }} ")
        if hosts:
            sets[f"{name}-{version}"] = hosts
            found.append(f"{family} {side} @{name}-{version} ")
    return found


def _type(name: str) -> str:
    return "ip saddr" if name.endswith("-4") else "ip6 saddr"


def _matches(service: ServicePort) -> list[str]:
    """Return the matches for one port entry. As in Pod flows, an unknown protocol is treated as TCP, and ICMP
    types and codes apply to both IP families.
    """
    if service.protocol is None:
        return [""]
    protocol = service.protocol.lower()
    if protocol in ("icmp", "icmpv6"):
        return _icmp(service)
    if protocol not in _PORTS:
        protocol = "tcp"
    source = _ports(protocol, "sport", service.src_port, service.src_end_port)
    target = _ports(protocol, "dport", service.port, service.end_port)
    return [f"{source}{target}" or f"meta l4proto {protocol} "]


def _ports(protocol: str, side: str, first: int | None, last: int | None) -> str:
    if first is None:
        return ""
    return f"{protocol} {side} {first} " if last is None else f"{protocol} {side} {first}-{last} "


def _icmp(service: ServicePort) -> list[str]:
    numbers = (("type", service.icmp_type), ("code", service.icmp_code))
    given = [(name, number) for name, number in numbers if number is not None]
    if not given:
        return ["meta l4proto { icmp, ipv6-icmp } "]
    return ["".join(f"{family} {name} {number} " for name, number in given) for family in ("icmp", "icmpv6")]


def _plain(text: str) -> str:
    return _ODD.sub("_", text)
