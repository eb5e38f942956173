"""Record which Nodes have an Egress IP at which time, from their kernels' events."""

from __future__ import annotations

import math
import re
from datetime import datetime
from itertools import combinations
from typing import NamedTuple

from tests.cluster.cluster import Cluster

_EVENT = re.compile(r"^\[(\S+)\] (Deleted )?\d+: antrea-egress0 +inet ([\d.]+)", re.MULTILINE)
POOL = """
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: all}
spec: {ipRanges: [{start: 172.30.0.101, end: 172.30.0.110}], nodeSelector: {}}
"""
EGRESS = """---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {{name: {0}}}
spec: {{appliedTo: {{podSelector: {{matchLabels: {{name: app-{0}}}}}}}, externalIPPool: all, egressIP: {1}}}
"""


class Tenure(NamedTuple):
    address: str
    node: str
    start: float  # seconds since the epoch
    end: float


class EgressOwners:
    def __init__(self, cluster: Cluster) -> None:
        self._nodes = cluster.nodes
        for node in self._nodes:
            node.machine.spawn("addresses", "ip", "-4", "-tshort", "monitor", "address")

    def tenures(self) -> list[Tenure]:
        found = []
        for node in self._nodes:
            starts = {}
            for text, deleted, address in _EVENT.findall((node.machine.logs / "addresses.log").read_text()):
                time = datetime.fromisoformat(text).timestamp()
                if deleted:
                    found.append(Tenure(address, node.name, starts.pop(address), time))
                else:
                    starts.setdefault(address, time)
            found += (Tenure(address, node.name, start, math.inf) for address, start in starts.items())
        return found

    def current(self) -> dict[str, str]:
        return {each.address: each.node for each in self.tenures() if each.end == math.inf}

    def overlaps(self, since: float) -> list[tuple[float, str, str]]:
        """Return each time at which a Node got an address that another Node had, with the two Nodes."""
        return [
            (max(a.start, b.start), a.node, b.node)
            for a, b in combinations(self.tenures(), 2)
            if a.address == b.address and since <= max(a.start, b.start) < min(a.end, b.end)
        ]
