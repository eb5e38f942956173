"""A question about flows, as ``antctl flows`` asks it of the aggregator."""

from __future__ import annotations

import msgspec

GROUP = "flow.antrea.io"
VERSION = "v1alpha1"


class FlowQuery(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """All conditions hold at once; an empty one holds for every flow."""

    namespace: str = ""  # of either end
    source: str = ""  # namespace/pod, an address, a CIDR, or "outside"
    destination: str = ""  # the same, or service/namespace/name
    denied: bool = False
    policy: str = ""  # name, or namespace/name
    egress: str = ""
    since: int = 0  # seconds before now
    top: str = ""  # "bytes", "packets" or "connections": sums, the largest first; else the newest flows
    limit: int = 100
