"""The reference of drop reasons, from ``apis.antrea.drops``."""

from __future__ import annotations

from apis.antrea.drops import DropReason
from manual.reference.markdown import page, table, text

_INTRODUCTION = """\
A Node drops or rejects a packet for one of these reasons. All but the last two are values of `reason` in
the [metric](metrics.md) `antrea_agent_dropped_packets_total`. `antctl explain`, `antctl traceflow` and
`antctl flows` print a reason as `drop reason`, and as `dropReason` in JSON. They do not report rate limits,
held DNS responses or Suricata's verdicts, and flow records exist only for the drops of policies,
`StrictEgress` and `UnreachableCluster`.
To find the cause of a drop, see [Troubleshoot a connection](../operations/troubleshoot-connection.md)."""
_DETAILS = """\
The agent reads its counters every five seconds, and Suricata's can take ten seconds to appear. Some drops are
normal: for example, Pods send IPv6 router solicitations in an IPv4 cluster (`UnsupportedProtocol`), and
packets can arrive after their connection has closed (`InvalidState`). A rejected TLS connection adds one
`Layer7Reject` and about three `Layer7Drop`, which include Suricata's copies of its own resets.

The metric does not count:

- packets that the kernel or another program drops, such as a firewall, reverse path filtering, IPsec,
  WireGuard, or the `bandwidth` plugin that enforces a Pod's bandwidth annotations;
- packets that Open vSwitch loses outside its flows and meters, for example because a port is down, or a queue
  or the conntrack table is full;
- packets for a layer 7 rule while Suricata is not running, and the verdicts of an `antrea-suricata` Pod of
  0.2.0: [delete such Pods](../tasks/layer7.md#changes-and-restarts) after an upgrade;
- most packets of Traceflows, and lost copies of packets, as for the audit log or flow export;
- drops while the agent is not running, in the last half second before a flow changes, and since the last
  reading when a rate limit is removed, or Open vSwitch or Suricata restarts.

An Open vSwitch flow drops a packet with `set_field:0xCODE00/0xff00->reg2,resubmit(,250)`, and table 250
counts it. An nftables rule has the reason in its comment."""


def pages() -> dict[str, str]:
    rows = [(f"`{r}`", text(r.description), f"{r.code:x}" if r.code else "–") for r in DropReason]
    reasons = table(("Reason", "Meaning", "Code in flows"), rows)
    return {"drop-reasons.md": page("Drop reasons", "apis.antrea.drops", _INTRODUCTION, reasons, _DETAILS)}
