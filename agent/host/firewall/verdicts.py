"""Decide whether a firewall chain is certain to drop the first packet of a connection.

A match is True, False, or None if it depends on something unknown. A chain counts as dropping only if no rule
could accept the packet, so that an administrator's own rules cause no false alarm.
"""

from __future__ import annotations

import enum
import functools
import re
from collections import Counter
from collections.abc import Callable, Iterable
from typing import NamedTuple

from agent.net.model import IPAddress

Match = bool | None
# Loopback, and the bridges of programs that add accept rules for their own containers or virtual machines.
# WireGuard devices count as uplinks.
_NOT_UPLINK = re.compile(r"lo|br-[0-9a-f]{12}|(antrea-(gw|underlay)|docker|podman|cni|virbr|lx[cd]br).*")


class Verdict(enum.Enum):
    ACCEPT = enum.auto()
    DROP = enum.auto()
    RETURN = enum.auto()


class Jump(NamedTuple):
    chain: str
    returns: bool = True  # false for a goto


Rule = tuple[Match, Verdict | Jump]


class Packet(NamedTuple):
    """A packet that starts a connection. If it is forwarded, it leaves through an uplink."""

    hook: str  # forward, input or output
    source: IPAddress  # the unspecified address if unknown
    device: str = ""  # on which it arrives; empty for an uplink
    protocol: str = "tcp"
    port: int = 0  # the destination port; 0 if unknown
    tracked: bool = True  # whether its conntrack state is new, as opposed to untracked


def is_uplink(name: str) -> Match:
    """Return whether a device could lead to the physical network."""
    return False if _NOT_UPLINK.fullmatch(name) else None


def negate(match: Match) -> Match:
    return None if match is None else not match


def both(first: Match, second: Match) -> Match:
    return False if second is False else first and second


def count_verdicts(
    chain: str, drops_by_default: bool, rules: Callable[[str], Iterable[Rule]]
) -> Counter[Verdict]:
    """Count the rules that could decide about the packet, including the base chain's policy.

    ``rules`` matches the packet against the rules of any chain.
    """
    counts = Counter[Verdict]()

    @functools.cache
    def can_return(name: str) -> bool:
        found = False
        for match, action in rules(name):
            if match is False:
                continue
            if isinstance(action, Jump):
                if can_return(action.chain) and action.returns:
                    continue
                found |= can_return(action.chain)
            elif action is Verdict.RETURN:
                found = True
            else:
                counts[action] += 1
            if match:
                return found
        return True

    if can_return(chain):
        counts[Verdict.DROP if drops_by_default else Verdict.ACCEPT] += 1
    return counts


def needs_tracking(count: Callable[[Packet], Counter[Verdict]], packet: Packet) -> bool:
    """Return whether a chain might drop the packet because it is untracked: more of its rules could then
    drop the packet, or fewer could accept it.
    """
    untracked = count(packet._replace(tracked=False))
    if not untracked[Verdict.DROP]:
        return False
    new = count(packet)
    return untracked[Verdict.DROP] > new[Verdict.DROP] or untracked[Verdict.ACCEPT] < new[Verdict.ACCEPT]
