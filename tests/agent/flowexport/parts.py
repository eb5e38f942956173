"""The exporter's parts for a node with one pod, and a network namespace whose conntrack they can poll."""

from __future__ import annotations

import ipaddress
import itertools
import socket
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from agent.datapath.pipeline import registers as r
from agent.features.flowexport.backlog import Backlog
from agent.features.flowexport.connection import Connection
from agent.features.flowexport.describing import Describer
from agent.features.flowexport.history import Pods, Rules
from agent.features.flowexport.kernel import SETTINGS
from agent.features.flowexport.metrics import Losses
from agent.features.flowexport.places import AddressClassifier
from agent.features.flowexport.tracker import Tracker
from agent.host.gateway import write_settings
from apis.flow.record import Flow
from runtime.metrics import REGISTRY
from tests.agent.pipeline.nodes import NODE1
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

POD = "127.0.0.1"
ALLOWED = r.ALLOWED_MARK.mask | r.FROM_POD
RULES = f"""table inet t {{
    chain before {{ type filter hook output priority raw; meta l4proto udp ct zone set {r.ZONE[4]}; }};
    chain after {{ type filter hook output priority 0; meta l4proto udp ct mark set {ALLOWED}; }};
    chain end {{ type filter hook input priority 0; meta l4proto udp drop; }};
}}"""


def packed(address: str) -> bytes:
    return ipaddress.ip_address(address).packed


def dropped(reason: str) -> float:
    return REGISTRY.get_sample_value("antrea_agent_flow_export_dropped_total", {"reason": reason}) or 0


class Parts:
    def __init__(self, active: float = 1, idle: float = 3600) -> None:
        self.pods, self.places, self.losses = Pods(), AddressClassifier(NODE1), Losses()
        self.pods.begin(packed(POD), ("shop", "web-6d4b75cb6d-x7k2p", ""), 0)
        self.tracker = Tracker(Describer("node-1", self.pods, self.places), Rules())
        self.backlog = Backlog(active, idle, (), self.losses)
        self.tracker.backlogs = [self.backlog]

    def open(self, port: int) -> Connection:
        """One packet of 60 bytes has passed."""
        server = packed("192.0.2.9")
        connection = Connection((6, packed(POD), port, server, 80), server, 80, self.tracker.since)
        self.tracker.admit(connection, ALLOWED, 0, False, lambda _: None)
        self.tracker.update(connection, (1, 60, 0, 0), "SYN_SENT")
        return connection

    def due(self) -> list[Flow]:
        """At the end of a poll; the next begins a second later."""
        flows = [flow for batch in self.backlog.due(self.tracker.now, 1) for flow in batch]
        self.tracker.now += 1
        return flows


@contextmanager
def tracked_namespace() -> Iterator[None]:
    """This thread is in a namespace whose UDP is tracked as that of pods is, and so are those it starts."""
    with Namespace(unique("afe")) as namespace:
        namespace.run("nft", RULES)
        with inside(namespace.path):
            assert not write_settings({**SETTINGS, "net/netfilter/nf_conntrack_udp_timeout": "600"})
            yield


def send(numbers: Iterable[int]) -> None:
    """A packet of 128 bytes on each of these connections, which go to 1,000 servers."""
    for port, group in itertools.groupby(numbers, lambda number: 10_000 + number // 1000):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.bind((POD, port))
            for number in group:
                sock.sendto(bytes(100), (f"127.1.{number % 1000 // 250}.{number % 250}", 53))
