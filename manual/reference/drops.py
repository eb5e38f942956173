"""The reference of drop reasons, from ``apis.antrea.drops``."""

from __future__ import annotations

from apis.antrea.drops import DropReason
from manual.reference.markdown import page, table, text

_INTRODUCTION = """\
A Node drops or rejects a packet for one of these reasons. Those with a code are the values of `reason` in
the [metric](metrics.md) `antrea_agent_dropped_packets_total`. `antctl explain`, `antctl traceflow` and
`antctl flows` print them as `drop reason`, and as `dropReason` in JSON. Flow records exist only for packets
that a policy denies. To find the cause of a drop, see
[Troubleshoot a connection](../operations/troubleshoot-connection.md)."""
_DETAILS = """\
The agent reads its counters every five seconds. Some drops are normal: for example, Pods send IPv6 router
solicitations in an IPv4 cluster (`UnsupportedProtocol`), and packets can arrive after their connection has
closed (`InvalidState`).

The metric does not count packets that exceed a rate limit, requests that a layer 7 rule rejects, most packets
of Traceflows, or packets that the kernel or another program's firewall drops. It can miss the last half
second of drops before a flow changes, and the last five seconds before Open vSwitch restarts.

An Open vSwitch flow drops a packet with `set_field:0xCODE00/0xff00->reg2,resubmit(,250)`, and table 250
counts it. An nftables rule has the reason in its comment."""


def pages() -> dict[str, str]:
    rows = [(f"`{r}`", text(r.description), f"{r.code:x}" if r.code else "–") for r in DropReason]
    reasons = table(("Reason", "Meaning", "Code in flows"), rows)
    return {"drop-reasons.md": page("Drop reasons", "apis.antrea.drops", _INTRODUCTION, reasons, _DETAILS)}
