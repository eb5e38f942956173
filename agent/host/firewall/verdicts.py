"""Decide whether a firewall chain is certain to drop the first packet of a connection.

A match is True, False, or None if it depends on something unknown. A chain counts as dropping only if no rule
could accept the packet, so that an administrator's own rules cause no false alarm.
"""

from __future__ import annotations

import enum
import functools
import re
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

    hook: str  # forward or input
    source: IPAddress
    device: str = ""  # on which it arrives; empty for an uplink
    protocol: str = "tcp"
    port: int = 0  # the destination port; 0 if unknown


def is_uplink(name: str) -> Match:
    """Return whether a device could lead to the physical network."""
    return False if _NOT_UPLINK.fullmatch(name) else None


def negate(match: Match) -> Match:
    return None if match is None else not match


def both(first: Match, second: Match) -> Match:
    return False if second is False else first and second


def drops(chain: str, drops_by_default: bool, rules: Callable[[str], Iterable[Rule]]) -> bool:
    """Return whether a base chain drops the packet. ``rules`` matches it against the rules of any chain."""

    @functools.cache
    def outcomes(name: str) -> set[Verdict]:
        found: set[Verdict] = set()
        for match, action in rules(name):
            if match is False:
                continue
            results = outcomes(action.chain) if isinstance(action, Jump) else {action}
            continues = isinstance(action, Jump) and action.returns and Verdict.RETURN in results
            found |= results - {Verdict.RETURN} if continues else results
            if match and not continues:
                return found
        return found | {Verdict.RETURN}

    return outcomes(chain) <= ({Verdict.DROP, Verdict.RETURN} if drops_by_default else {Verdict.DROP})
