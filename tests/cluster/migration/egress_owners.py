"""Record which Nodes have an Egress IP at which time, from their kernels' events."""

from __future__ import annotations

import math
import re
import time
from datetime import datetime
from itertools import combinations
from typing import NamedTuple

from tests.cluster.cluster import Cluster

_EVENT = re.compile(r"^\[(\S+)\] (Deleted )?\d+: antrea-egress0 +inet ([\d.]+)(.*)", re.MULTILINE)
_HANDOVER_LIMIT = 30  # seconds; the agents give up after 15, and an abandoned address stays for up to 90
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
    expires: bool  # antrea-py gives a lifetime to an address that can move; upstream never does


class EgressOwners:
    def __init__(self, cluster: Cluster) -> None:
        self._nodes = cluster.nodes
        for node in self._nodes:
            node.machine.spawn("addresses", "ip", "-4", "-tshort", "monitor", "address")

    def tenures(self) -> list[Tenure]:
        found = []
        for node in self._nodes:
            assigned, log = {}, (node.machine.logs / "addresses.log").read_text()
            for text, deleted, address, flags in _EVENT.findall(log):
                at = datetime.fromisoformat(text).timestamp()
                if deleted:
                    found.append(assigned.pop(address)._replace(end=at))
                else:
                    start = assigned[address].start if address in assigned else at
                    assigned[address] = Tenure(address, node.name, start, math.inf, "dynamic" in flags)
            found += assigned.values()
        return found

    def current(self) -> dict[str, str]:
        return {each.address: each.node for each in self.tenures() if each.end == math.inf}

    def overlaps(self, since: float) -> list[tuple[Tenure, Tenure]]:
        """Return each case in which a Node got an address that another Node had."""
        return [
            (a, b)
            for a, b in combinations(self.tenures(), 2)
            if a.address == b.address and since <= max(a.start, b.start) < min(a.end, b.end)
        ]


def is_handover(a: Tenure, b: Tenure) -> bool:
    """Whether two agents of antrea-py shared an address only for as long as a planned move can take."""
    shared = min(a.end, b.end, time.time()) - max(a.start, b.start)
    return a.expires and b.expires and shared < _HANDOVER_LIMIT
