"""Write nftables verdicts that drop for a named reason, and read their counters over netlink."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from agent.host import netlink_framing as framing
from agent.host.dump import read_messages
from agent.host.hostevents import FAMILIES
from apis.antrea.drops import BY_WORD, DropReason

PREFIX = "dropped: "  # of a rule's comment
# The verdict for a packet whose loss is no drop: OVS has a copy of it, or it is the host's own IGMP message.
DISCARD_COPY = 'drop comment "not counted"'

_GET_TABLE, _GET_RULE = 0xA01, 0xA07  # NFT_MSG_*
_TABLE_NAME, _TABLE_HANDLE = 1, 4  # NFTA_TABLE_*
_RULE_TABLE, _RULE_HANDLE, _EXPRESSIONS, _USER_DATA = 1, 3, 4, 7  # NFTA_RULE_*
_NAME, _DATA = 1, 2  # NFTA_EXPR_*
_PACKETS = 2  # NFTA_COUNTER_PACKETS


class DropRule(NamedTuple):
    """Identifies a rule. A table that is replaced gets a new handle."""

    table: str
    table_handle: bytes
    handle: bytes
    reason: DropReason


def drop(reason: DropReason, note: str = "", *, verdict: str = "drop") -> str:
    """Return the statements that end a rule which drops or rejects packets. ``note`` extends its comment."""
    return f'counter {verdict} comment "{PREFIX}{reason}{f", {note}" if note else ""}"'


def note_of(comment: str) -> str:
    return comment.partition(", ")[2]


def read_counters(only: str = "") -> dict[DropRule, int]:
    """Return the packet counts of drop rules, in all our tables or ``only`` in one. Raises OSError."""
    tables = _tables(only)
    counts = {
        DropRule(table, table_handle, handle, reason): packets
        for table, (family, table_handle) in tables.items()
        for handle, reason, packets in _rules(family, table.partition(" ")[2])
    }
    if _tables(only) != tables:
        raise OSError("an nftables table was replaced while its counters were being read")
    return counts


def _tables(only: str) -> dict[str, tuple[int, bytes]]:
    """Return the family and the handle of each of the agent's tables."""
    found = {}
    for header, attributes in read_messages(_GET_TABLE, bytes(4), 4, framing.NETFILTER):
        name = attributes[_TABLE_NAME].rstrip(b"\0").decode(errors="replace")
        table = f"{FAMILIES.get(header[0], '?')} {name}"
        if name.partition("-")[0] == "antrea" and only in ("", table):
            found[table] = header[0], attributes.get(_TABLE_HANDLE, b"")
    return found


def _rules(family: int, name: str) -> Iterator[tuple[bytes, DropReason, int]]:
    request = bytes([family, 0, 0, 0]) + framing.attribute(_RULE_TABLE, name.encode() + b"\0")
    for _, attributes in read_messages(_GET_RULE, request, 4, framing.NETFILTER):
        # The user data begins with the comment's type and length.
        comment = attributes.get(_USER_DATA, b"")[2:].partition(b"\0")[0].decode(errors="replace")
        if comment.startswith(PREFIX) and (reason := BY_WORD.get(comment[len(PREFIX) :].partition(",")[0])):
            for expression in map(framing.attributes, framing.array(attributes[_EXPRESSIONS])):
                if expression[_NAME] == b"counter\0":
                    packets = framing.attributes(expression[_DATA])[_PACKETS]
                    yield attributes[_RULE_HANDLE], reason, int.from_bytes(packets)
