"""Count the work for a packet and for a connection, summed over both nodes, while real traffic passes."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from pyroute2 import Conntrack

from benchmarks import common
from benchmarks.datapath.network import Host, Network, TrafficPath
from benchmarks.datapath.traffic import request_rate
from lab.handle import Lab
from tests.support.podnet import inside

PER_PACKET = ("lookups/packet", "recirculations/packet")
PER_CONNECTION = ("commits/conn", "entries/conn", "upcalls/conn", "megaflows/conn")
FIRST_CONNECTION = ("first upcalls", "first megaflows")
_ACTIONS = {"lookups": "ct(", "commits": "ct(commit", "recirculations": "recirc("}
# Counts the packets that have just passed the host's conntrack, whose priority is -200.
# The lab's control traffic and the agents' gossip do not count.
_HOST_LOOKUPS = """table ip lookups {
    chain tracked { udp sport 10351 return; udp dport 10351 return; ct state != untracked counter; }
    chain in { type filter hook prerouting priority -199; iifname != { lo, mgmt0 } jump tracked; }
    chain out { type filter hook output priority -199; oifname != { lo, mgmt0 } jump tracked; }
}"""


class Counters:
    """Reads the counters of a network's nodes. The baseline has no ``lab``, and so no switches."""

    def __init__(self, network: Network, lab: Lab | None = None) -> None:
        self._network = network
        self._lab = lab

    def first_connection(self, path: TrafficPath) -> dict[str, float]:
        """Return the counts of one connection with an empty megaflow cache."""
        self._appctl("revalidator/purge")
        with self._counting() as counts:
            request_rate(path, 1)
        return {column: counts[column.removeprefix("first ")] for column in FIRST_CONNECTION}

    def per_packet(self, path: TrafficPath, requests: int) -> dict[str, float]:
        """Return the mean counts for a packet of an established connection."""
        with self._counting() as counts:
            request_rate(path, requests, keep_alive=True)
        return {
            column: round(counts[column.partition("/")[0]] / counts["packets"], 1) for column in PER_PACKET
        }

    def per_connection(self, path: TrafficPath, connections: int) -> dict[str, float]:
        """Return the mean counts for a new connection, after as many others have taken the path."""
        request_rate(path, connections)
        self.flush_conntrack()  # expiring entries would lower the count
        with self._counting() as counts:
            request_rate(path, connections)
        return {column: round(counts[column.partition("/")[0]] / connections, 2) for column in PER_CONNECTION}

    @contextmanager
    def _counting(self) -> Iterator[Counter[str]]:
        """Yield a counter that has the block's counts when the block ends."""
        counts = Counter[str]()
        with ExitStack() as stack:
            for node in self._network.nodes:
                node.run("nft", _HOST_LOOKUPS)
                stack.callback(node.run, "nft", "delete table ip lookups")
            totals, before = self._totals(), self._megaflows()
            yield counts
            after = self._megaflows()
            counts += self._totals() - totals
        counts["megaflows"] = len(after.keys() - before.keys())
        for (_, _, actions), packets in (after - before).items():
            counts.update({name: packets * actions.count(action) for name, action in _ACTIONS.items()})

    def _totals(self) -> Counter[str]:
        totals = Counter(packets=self._network.client.packets())
        for node in self._network.nodes:
            totals["lookups"] += _sum(r"packets (\d+)", node.run("nft", "list table ip lookups"))
            totals["entries"] += _host_entries(node)
        totals["upcalls"] = _sum(r"missed:(\d+)", "".join(self._appctl("dpctl/show")))
        if self._lab and self._lab.directory.facts().datapath == "userspace":  # it has its own conntrack
            totals["entries"] += sum(map(int, self._appctl("dpctl/ct-get-nconns")))
        return totals

    def _megaflows(self) -> Counter[tuple[int, str, str]]:
        """Return the packets of each megaflow, by node, match and actions."""
        return Counter(
            {
                (node, match, actions): int(packets)
                for node, dump in enumerate(self._appctl("dpctl/dump-flows"))
                for match, packets, actions in re.findall(r"(?m)^(.*), packets:(\d+),.* actions:(.*)", dump)
            }
        )

    def flush_conntrack(self) -> None:
        self._appctl("dpctl/flush-conntrack")
        for node in self._network.nodes:
            with inside(node.netns), Conntrack() as conntrack:
                conntrack.flush()

    def _appctl(self, command: str) -> list[str]:
        if (lab := self._lab) is None:
            return []
        return [
            lab.run_on_node(node, ["ovs-appctl", command], common.TIMEOUT).stdout
            for node in lab.directory.nodes()
        ]


def _host_entries(node: Host) -> int:
    return int(node.run("cat", "/proc/sys/net/netfilter/nf_conntrack_count"))


def _sum(pattern: str, text: str) -> int:
    return sum(map(int, re.findall(pattern, text)))
