"""Render Node policy rules as nftables text. No I/O.

    chain ingress   incoming traffic: the exemptions, then the rules in order of precedence
    chain egress    outgoing traffic, likewise
    chain staged-…  the same, including staged rules: counts and logs, but accepts everything
    chain rule-N    the alternatives of a rule that has several ports or protocols
    chain deny      the Drop action
    chain refuse    the Reject action; sends a reset, because TCP over IPv6 reacts slowly to ICMP
    chain open-…    only with rules that end connections; see `_open_connection_chains`
    set rule-N-V    a rule's peer addresses (IPvV), which change as Pods come and go

CIDRs are inline, because they change only with the rule.

Established and related traffic, loopback, IPv6 neighbor discovery and Antrea's own traffic (``exceptions``)
are exempt. Upstream does not exempt neighbor discovery, so there a drop-all rule breaks IPv6 to the Node.
Only rules with ``ends_connections`` apply to established traffic.

User-supplied names, labels and protocols are sanitized so that they cannot break out of a string.
"""

from __future__ import annotations

import ipaddress
import itertools
import re
from collections.abc import Iterable, Mapping, Sequence, Set

import msgspec

from agent.core.policies.wire import unenforced
from agent.host.nft_drops import drop
from agent.net.model import Action, Direction, IPNetwork, PolicyRule, ServicePort
from apis.antrea.drops import DropReason

LOGS_PER_SECOND = 100  # rate limit per rule in the kernel log
LONGEST_LABEL = 12  # characters; the kernel cuts off long prefixes (Antrea)
LONGEST_COMMENT = 127
_ODD = re.compile(r"[^A-Za-z0-9 .,_:/-]")

NEIGHBORS = "nd-router-solicit, nd-router-advert, nd-neighbor-solicit, nd-neighbor-advert"
ESTABLISHED = "ct state established,related accept"  # the first rule of the chains for new connections
ESTABLISHED_REPLIES = "ct state established ct direction reply"
# The socket priority of the probes in ``idle``. It needs a capability, and unlike a mark it selects no route.
PROBE_PRIORITY = 0x0E61_0001

_CHAINS = {
    Direction.INGRESS: ("ingress", "input", "iifname", "saddr"),
    Direction.EGRESS: ("egress", "output", "oifname", "daddr"),
}
_VERDICTS = {Action.ALLOW: "accept", Action.DROP: "jump deny", Action.REJECT: "jump refuse"}
_DENY = ("  chain deny {", f"    {drop(DropReason.POLICY_DROP)}", "  }")
_REFUSE = (
    "  chain refuse {",
    f"    meta l4proto tcp {drop(DropReason.POLICY_REJECT, verdict='reject with tcp reset')}",
    f"    {drop(DropReason.POLICY_REJECT, verdict='reject')}",
    "  }",
)
_END = (
    "  chain open-end {",
    f"    meta l4proto tcp {drop(DropReason.CONNECTION_ENDED, verdict='reject with tcp reset')}",
    f"    {drop(DropReason.CONNECTION_ENDED)}",
    "  }",
)
_PROBES = f"meta priority {PROBE_PRIORITY >> 16:x}:{PROBE_PRIORITY & 0xFFFF:x} tcp flags & syn == syn"
_OPEN_VERDICTS = {**_VERDICTS, Action.DROP: "jump open-end"}
_OPPOSITE = {Direction.INGRESS: Direction.EGRESS, Direction.EGRESS: Direction.INGRESS}
# The types of the requests that conntrack tracks, with those of their replies.
_ICMP_REPLIES = {"icmp": {8: 0, 13: 14, 15: 16, 17: 18}, "icmpv6": {128: 129, 139: 140}}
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
    exceptions = tuple(exceptions)
    ordered = in_order(rules)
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
                f"    {ESTABLISHED}",
                f'    {device} "lo" accept',
                f"    icmpv6 type {{ {NEIGHBORS} }} accept",
                *(f"    {exception} accept" for exception in exceptions),
                *core,
                "  }",
            ]
            counters += in_core
    lines += _open_connection_chains(ordered, exceptions, sets)
    for action, target in ((Action.DROP, _DENY), (Action.REJECT, _REFUSE)):
        if any(_VERDICTS[action] in line for line in lines):
            lines = [*target, *lines]
    return Ruleset("".join(f"{line}\n" for line in lines), sets, tuple(counters))


def in_order(rules: Iterable[PolicyRule]) -> list[PolicyRule]:
    """Return the rules in the order of their evaluation."""
    return sorted(rules, key=lambda rule: (rule.precedence, rule.id))


def for_replies(match: str) -> str:
    """Return an nftables match with source and destination ports exchanged."""
    return re.sub(r"\b[sd]port\b", lambda port: "sport" if port[0] == "dport" else "dport", match)


def _open_connection_chains(
    ordered: Sequence[PolicyRule], exceptions: Sequence[str], sets: dict[str, Set[str]]
) -> list[str]:
    """Return the chains that check each packet of an open connection as if that connection were new.

    They have the Allow rules and the rules that end connections, and neither count nor log. Replies are
    checked by the rules of the opposite hook, with source and destination exchanged. These are the same
    addresses and ports that the first packet had at its hook, also with NAT.

    After a reset, conntrack soon deletes the entry, and takes the next packet for the first of a connection.
    So a TCP connection that begins without a SYN is checked in both directions. Otherwise a peer could ignore
    the reset and continue.
    """
    lines: list[str] = []
    checked: set[Direction] = set()
    for direction, (name, *_) in _CHAINS.items():
        rules = [
            (number, rule)
            for number, rule in enumerate(ordered)
            if rule.direction is direction
            and not rule.staged
            and (rule.ends_connections or rule.action is Action.ALLOW)
        ]
        while rules and rules[-1][1].action is Action.ALLOW:
            rules.pop()
        if not rules:
            continue
        checked.add(direction)
        for reply, prefix in ((False, "open-"), (True, "open-reply-")):
            core = [f"    {for_replies(exception)} accept" for exception in exceptions if reply]
            for number, rule in rules:
                assert rule.action is not None
                then = [_OPEN_VERDICTS[rule.action]]
                entries, chain = _rule(rule, f"rule-{number}", then, sets, prefix, reply)
                core += entries
                lines += chain
            lines += [f"  chain {prefix}{name} {{", *core, "  }"]
    if not checked:
        return []
    without_syn = "ct state new tcp flags & syn == 0"
    for direction, (name, hook, device, _) in _CHAINS.items():
        opposite = _OPPOSITE[direction]
        replies = f"goto open-reply-{_CHAINS[opposite][0]}" if opposite in checked else "accept"
        core = [
            f'{device} "lo" accept',
            "ct status expected accept",  # it began as related traffic
            *([f"{_PROBES} accept"] if direction is Direction.EGRESS else []),
            f"{ESTABLISHED_REPLIES} {replies}",
            *(f"{exception} accept" for exception in exceptions),
        ]
        if opposite in checked:
            core.append(f"{without_syn} jump open-reply-{_CHAINS[opposite][0]}")
        if direction in checked:
            core += [f"{packets} goto open-{name}" for packets in ("ct state established", without_syn)]
        lines += [
            f"  chain open-{hook} {{",
            f"    type filter hook {hook} priority filter - 2; policy accept;",
            *(f"    {line}" for line in core),
            "  }",
        ]
    return [*_END, *lines]


def _rule(
    rule: PolicyRule,
    name: str,
    then: list[str],
    sets: dict[str, Set[str]],
    prefix: str = "",
    reply: bool = False,
) -> tuple[list[str], list[str]]:
    """Return the rule's lines for the main chain, and its own chain if any. Add its IPs to ``sets``.

    ``prefix`` is for the name of that chain. With ``reply``, match the replies to the rule's traffic.
    """
    places = _peer_matches(rule, name, sets, reply)
    services = [match for each in rule.services for match in _matches(each, reply)] if rule.services else [""]
    if not services:
        return [], []
    name = prefix + name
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


def _peer_matches(rule: PolicyRule, name: str, sets: dict[str, Set[str]], reply: bool) -> list[str]:
    """Return alternative matches that together cover the rule's peer addresses."""
    peers = rule.sources if rule.direction is Direction.INGRESS else rule.destinations
    side = _CHAINS[_OPPOSITE[rule.direction] if reply else rule.direction][3]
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


def _matches(service: ServicePort, reply: bool) -> list[str]:
    """Return the matches for one port entry. As in Pod flows, an unknown protocol is treated as TCP, and ICMP
    types and codes apply to both IP families.
    """
    if service.protocol is None:
        return [""]
    protocol = service.protocol.lower()
    if protocol in ("icmp", "icmpv6"):
        return _icmp(service, reply)
    if protocol not in _PORTS:
        protocol = "tcp"
    source = _ports(protocol, "sport", service.src_port, service.src_end_port)
    target = _ports(protocol, "dport", service.port, service.end_port)
    match = f"{source}{target}" or f"meta l4proto {protocol} "
    return [for_replies(match) if reply else match]


def _ports(protocol: str, side: str, first: int | None, last: int | None) -> str:
    if first is None:
        return ""
    return f"{protocol} {side} {first} " if last is None else f"{protocol} {side} {first}-{last} "


def _icmp(service: ServicePort, reply: bool) -> list[str]:
    if service.icmp_type is None and service.icmp_code is None:
        return ["meta l4proto { icmp, ipv6-icmp } "]
    found = []
    for family, replies in _ICMP_REPLIES.items():
        kind = service.icmp_type
        if reply and kind is not None and (kind := replies.get(kind)) is None:
            continue
        numbers = (("type", kind), ("code", service.icmp_code))
        found.append("".join(f"{family} {name} {number} " for name, number in numbers if number is not None))
    return found


def _plain(text: str) -> str:
    return _ODD.sub("_", text)
