"""An IPFIX collector outside of a lab's cluster, and what tshark makes of the bytes that it got."""

from __future__ import annotations

import re
import socket
import socketserver
import struct
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import msgspec

from agent.features.flowexport.targets import observation_domain
from apis.flow.ipfix.decoder import Decoder
from apis.flow.record import Flow
from lab.addressing import OUTSIDE
from lab.handle import Lab
from tests.support.podnet import inside
from tests.support.waiting import wait_until

CONFIG = Path(__file__).parents[1] / "data" / "flow-export.conf"
PATIENCE = 60.0


class _Session(socketserver.StreamRequestHandler):
    server: Collector

    def handle(self) -> None:
        decoder = Decoder()
        while head := self.rfile.read(4):
            self.server.heard.append(
                (message := head + self.rfile.read(int.from_bytes(head[2:]) - 4), decoder.decode(message))
            )


class Collector(socketserver.ThreadingTCPServer):
    daemon_threads = allow_reuse_address = True

    def __init__(self, port: int, address: str) -> None:
        super().__init__((address, port), _Session)
        self.heard: list[tuple[bytes, list[Flow]]] = []
        self.sessions = threading.Semaphore(0)

    def verify_request(self, *_: Any) -> bool:
        self.sessions.release()
        return True

    def records(self, node: str, port: int) -> list[Flow]:
        """What a node has said about the connection from this port."""
        domain = observation_domain(node).to_bytes(4)
        flows = (flow for message, flows in self.heard if message[12:16] == domain for flow in flows)
        return [flow for flow in flows if flow.source_transport_port == port]

    def expect(self, node: str, port: int, **fields: object) -> Flow:
        def matches(flow: Flow) -> bool:
            return all(getattr(flow, name) == value for name, value in fields.items())

        return wait_until(
            lambda: list(filter(matches, self.records(node, port))),
            lambda: f"{fields} is not in {msgspec.to_builtins(self.records(node, port))}",
            timeout=PATIENCE,
        )[0]


@contextmanager
def outside(lab: Lab) -> Iterator[None]:
    with inside(f"/run/netns/{lab.name}-ctl"):
        yield


@contextmanager
def collecting(lab: Lab, port: int = 0, address: str = OUTSIDE[4]) -> Iterator[Collector]:
    with outside(lab):
        collector = Collector(port, address)
    threading.Thread(target=collector.serve_forever, args=(0.05,), daemon=True).start()
    with collector:
        try:
            yield collector
        finally:
            collector.shutdown()


def by_tshark(messages: list[bytes]) -> list[dict[str, Any]]:
    """Of each record: IANA's elements by tshark's names, the bytes of Antrea's by number."""
    capture = struct.pack("=IHH8xII", 0xA1B2C3D4, 2, 4, 1 << 17, 101)
    for message in messages:
        size = len(message) + 28
        headers = struct.pack("!BxH4xBB10xHHH2x", 0x45, size, 64, socket.IPPROTO_UDP, 4739, 4739, size - 20)
        capture += struct.pack("=8xII", size, size) + headers + message
    said = subprocess.run(
        ["tshark", "-nr", "-", "-Tpdml"], input=capture, capture_output=True, check=True
    ).stdout
    assert b"_ws.malformed" not in said
    records = []
    for parent in ElementTree.fromstring(said).iterfind(".//field[@name='cflow.srcport']/.."):
        record: dict[str, Any] = {}
        for field in parent:
            if number := re.search(r"Type (\d+):", field.get("showname", "")):
                record[number[1]] = bytes.fromhex(field.get("value", ""))
            else:
                record.setdefault(field.attrib["name"].removeprefix("cflow."), field.get("show"))
        records.append(record)
    return records
