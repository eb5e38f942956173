"""Accept Antrea's traffic in the filter table of iptables, with upstream's chain names.

The jumps come last in the built-in chains, or just before a rule that drops everything else. They replace
only the default, so the rules of kube-proxy, Docker and the administrator still apply.

Upstream Antrea enforces Node policies through the same chains. A chain that still jumps to them stays as it
is until ``agent.host.upstream`` has removed them.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_network
from pathlib import Path
from typing import NamedTuple

from agent.host.firewall import nftables, verdicts
from agent.host.firewall.allowed import Allowed
from agent.host.firewall.verdicts import Jump, Match, Packet, Rule, Verdict, both, is_uplink, negate

TIMEOUT = 20.0  # seconds

_NODES = "ANTREA-FROM-NODES"
_JUMPS = {
    chain: f'-m comment --comment "Antrea: jump to Antrea {word} rules" -j ANTREA-{chain}'
    for chain, word in (("FORWARD", "forwarding"), ("INPUT", "input"), ("OUTPUT", "output"))
}
OWN_CHAINS = frozenset({_NODES, *(f"ANTREA-{chain}" for chain in _JUMPS)})  # in the filter table
_COMMENT = re.compile(r'-m comment --comment ("(\\.|[^"\\])*"|\S+) ?')
# ufw logs a packet as blocked in this chain, and then applies its default.
_CATCH_ALL = re.compile(r"-j (DROP|REJECT|ufw6?-after-logging-\w+)( |$)")
_OPTION = re.compile(r"(! )?(-\S+)(?: ([^-!\s]\S*))?")
_VERDICTS = {
    "ACCEPT": Verdict.ACCEPT,
    "NFQUEUE": Verdict.ACCEPT,
    "DROP": Verdict.DROP,
    "REJECT": Verdict.DROP,
    "RETURN": Verdict.RETURN,
}
_PROTOCOLS = {"47": "gre", "50": "esp", "58": "ipv6-icmp"}  # listings have either form


@dataclass(slots=True)
class FilterTable:
    policies: dict[str, str] = field(default_factory=dict)  # by chain
    rules: dict[str, list[str]] = field(default_factory=dict)

    def drops(self, packet: Packet) -> bool:
        """Return whether this table is certain to drop the packet."""
        return not self.count_verdicts(packet)[Verdict.ACCEPT]

    def count_verdicts(self, packet: Packet) -> Counter[Verdict]:
        """Count the rules that could accept or drop the packet."""

        def match(chain: str) -> Iterator[Rule]:
            for rule in self.rules.get(chain, ()):
                matches: Match = True
                for negated, option, value in options(rule):
                    if option not in ("-j", "-g"):
                        result = _matches(option, value, packet)
                        matches = both(matches, negate(result) if negated else result)
                    elif value in _VERDICTS or value in self.rules:
                        yield matches, _VERDICTS.get(value) or Jump(value, returns=option == "-j")

        chain = packet.hook.upper()
        return verdicts.count_verdicts(chain, self.policies.get(chain) == "DROP", match)

    def upstream_policy_chains(self) -> set[str]:
        """Return the agent's chains that jump to upstream's Node policies."""
        return {
            chain
            for chain in OWN_CHAINS
            if any(_target(rule).startswith("ANTREA-POL-") for rule in self.rules.get(chain, ()))
        }

    def unneeded_chains(self) -> set[str]:
        """Return the agent's chains whose built-in chain accepts packets by default."""
        accepting = (chain for chain in _JUMPS if self.policies.get(chain) != "DROP")
        found = {f"ANTREA-{chain}" for chain in accepting if not _catch_alls(self.rules.get(chain, ()))}
        return self.rules.keys() & (found | {_NODES} if "ANTREA-INPUT" in found else found)


class Backend(NamedTuple):
    """One of the four iptables programs. The methods raise OSError."""

    version: int  # of IP
    legacy: bool

    @property
    def program(self) -> str:
        return f"{nftables.family_of(self.version)}tables-{'legacy' if self.legacy else 'nft'}"

    def has_table(self, table: str) -> bool:
        """Return whether a table exists. Running a legacy program would create it."""
        family = nftables.family_of(self.version)
        if not self.legacy:
            return nftables.has_table(family, table)
        try:
            return table in Path(f"/proc/thread-self/net/{family}_tables_names").read_text().split()
        except FileNotFoundError:
            return False

    def read(self, name: str = "filter") -> FilterTable:
        """Return a table. It has no chains if it holds rules that only nft can show."""
        table = FilterTable()
        for line in self.run("-save", "-t", name).splitlines():
            if line.startswith(":"):
                chain, policy = line[1:].split()[:2]
                table.policies[chain], table.rules[chain] = policy, []
            elif line.startswith("-A "):
                chain, _, rule = line[3:].partition(" ")
                table.rules.setdefault(chain, []).append(rule)
        return table

    def reconcile(self, table: FilterTable, allowed: Allowed | None) -> bool:
        """Update the agent's chains, or remove them if ``allowed`` is None. Return whether they changed."""
        if allowed is None:
            return self._restore("filter", _removal(table, OWN_CHAINS - table.upstream_policy_chains()))
        return self._restore("filter", _update(table, allowed, self.version))

    def remove(self, chains: Set[str], name: str = "filter") -> None:
        """Remove user-defined chains of a table, and all jumps to them."""
        table = self.read(name)
        if not table.rules:
            raise OSError(f"{self.program} cannot read the table {name}: remove {min(chains)} with nft")
        self._restore(name, _removal(table, chains))

    def reinsert(self, chains: Set[str], before: FilterTable, name: str = "filter") -> None:
        """Undo ``remove``, given the table as it was. Other programs' changes since then are kept."""
        self._restore(name, _reinsertion(self.read(name), before, chains))

    def _restore(self, table: str, commands: Iterable[str]) -> bool:
        if lines := list(commands):
            self.run("-restore", "--noflush", "--wait=5", lines=(f"*{table}", *lines, "COMMIT", ""))
        return bool(lines)

    def run(self, suffix: str, *arguments: str, lines: Sequence[str] = ()) -> str:
        name = self.program + suffix
        program = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")
        if program is None:
            raise FileNotFoundError(f"{name} is missing; install the package iptables")
        try:
            process = subprocess.run(
                [program, *arguments], input="\n".join(lines).encode(), capture_output=True, timeout=TIMEOUT
            )
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"{name} has not finished within {TIMEOUT:g} s") from None
        if process.returncode:
            reason = " ".join(process.stderr.decode(errors="replace").split())[:300]
            raise OSError(f"{name} exited with status {process.returncode}: {reason}")
        return process.stdout.decode(errors="replace")


BACKENDS = tuple(Backend(version, legacy) for version in (4, 6) for legacy in (False, True))


def options(rule: str) -> list[tuple[bool, str, str]]:
    """Return whether each option of a rule is negated, its name and its value. Comments are omitted."""
    return [
        (bool(negated), option, _PROTOCOLS.get(value, value) if option == "-p" else value)
        for negated, option, value in _OPTION.findall(_COMMENT.sub("", rule))
        if option != "-m"
    ]


def _matches(option: str, value: str, packet: Packet) -> Match:
    if option == "-i" and packet.device:
        return packet.device.startswith(value[:-1]) if value.endswith("+") else packet.device == value
    if option in ("-i", "-o"):
        return is_uplink(value)
    if option == "-p":
        return None if value.isdecimal() else value == packet.protocol
    if option in ("--ctstate", "--state"):
        return ("NEW" if packet.tracked else "UNTRACKED") in value.split(",")
    if (option, value) == ("--mark", "0x4000/0x4000"):  # kube-proxy's, for Services
        return False
    if option == "--rt-type":  # an IPv6 routing header
        return False
    with suppress(ValueError):
        if option == "-s" and not packet.source.is_unspecified:
            return packet.source in ip_network(value)
        if option == "-d" and (ip_network(value).is_multicast or ip_network(value).is_loopback):
            return False
        if option in ("--dport", "--dports") and packet.port:
            ranges = (part.split(":") for part in value.split(","))
            return any(int(ends[0]) <= packet.port <= int(ends[-1]) for ends in ranges)
    return None


def _update(table: FilterTable, allowed: Allowed, version: int) -> Iterator[str]:
    untouched = table.upstream_policy_chains()
    for chain, jump in _JUMPS.items():
        if f"ANTREA-{chain}" in untouched:
            continue
        present = table.rules.get(chain, [])
        others = [rule for rule in present if rule != jump]
        catch_alls = _catch_alls(others)
        if not (table.policies.get(chain) == "DROP" or catch_alls or jump in present):
            continue
        if chain == "INPUT" and (allowed.nodes is not None or _NODES not in table.rules):
            cidrs = [cidr for cidr in allowed.nodes or () if cidr.version == version]
            yield from _fill(table, _NODES, [f"-s {cidr} -j ACCEPT" for cidr in cidrs])
        yield from _fill(table, f"ANTREA-{chain}", list(_rules(chain, allowed, version)))
        at = min(catch_alls, default=len(others))
        if present != [*others[:at], jump, *others[at:]]:
            yield from [f"-D {chain} {jump}"] * present.count(jump)
            yield f"-I {chain} {at + 1} {jump}" if catch_alls else f"-A {chain} {jump}"


def _catch_alls(rules: Sequence[str]) -> list[int]:
    """Return the positions of the rules that drop every packet."""
    return [at for at, rule in enumerate(rules) if _CATCH_ALL.match(_COMMENT.sub("", rule))]


def _fill(table: FilterTable, chain: str, rules: list[str]) -> Iterator[str]:
    if chain not in table.rules or list(map(options, table.rules[chain])) != list(map(options, rules)):
        yield f":{chain} - [0:0]"
        yield from (f"-A {chain} {rule}" for rule in rules)


def _rules(chain: str, allowed: Allowed, version: int) -> Iterator[str]:
    """Yield the rules for a built-in chain, with their options in the order of iptables-save."""
    if chain == "FORWARD":
        yield from (f"{side} {device} -j ACCEPT" for device in allowed.devices for side in ("-i", "-o"))
        return
    numbers = {name: number for number, name in _PROTOCOLS.items()}  # names need /etc/protocols
    # Recent iptables-nft stores --dport in a form that older versions on the host cannot read.
    for protocol, port, nodes_only in allowed.ports:
        match = f"-p {protocol} -m multiport --dports {port}" if port else f"-p {numbers[protocol]}"
        yield f"{match} -j {_NODES if nodes_only and chain == 'INPUT' else 'ACCEPT'}"
        if protocol == "tcp":
            yield f"-p tcp -m multiport --sports {port} -m conntrack --ctstate ESTABLISHED -j ACCEPT"
    if allowed.pings:
        device = f"{'-i' if chain == 'INPUT' else '-o'} {allowed.devices[0]}"
        match = "-p icmp --icmp-type" if version == 4 else "-p 58 -m icmp6 --icmpv6-type"
        yield from (f"{device} {match} {kind} -j ACCEPT" for kind in ((8, 0) if version == 4 else (128, 129)))


def _removal(table: FilterTable, chains: Set[str]) -> Iterator[str]:
    if present := sorted(table.rules.keys() & chains):
        for chain, rules in table.rules.items():
            if chain not in chains:
                yield from (f"-D {chain} {rule}" for rule in rules if _target(rule) in chains)
        yield from (f"{command} {chain}" for command in ("-F", "-X") for chain in present)


def _reinsertion(table: FilterTable, before: FilterTable, chains: Set[str]) -> Iterator[str]:
    yield from (f":{chain} - [0:0]" for chain in sorted(chains))
    for chain, rules in before.rules.items():
        if chain in chains:
            yield from (f"-A {chain} {rule}" for rule in rules)
        elif chain in table.rules:
            jumps = [(at, rule) for at, rule in enumerate(rules) if _target(rule) in chains]
            for length, (at, rule) in enumerate(jumps, len(table.rules[chain])):
                yield f"-I {chain} {min(at, length) + 1} {rule}"


def _target(rule: str) -> str:
    return next((value for _, option, value in options(rule) if option in ("-j", "-g")), "")
