"""Replay TCP connections from a capture file through Suricata, configured as the agent configures it.

A capture controls segment boundaries, order and time exactly, and one run checks thousands of connections.
"""

from __future__ import annotations

import json
import struct
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

import yaml

from agent.core.suricata.process import write_configuration
from agent.core.suricata.signatures import signatures
from agent.net.model import L7Protocol

FIN, SYN, RST, ACK, URG = 0x01, 0x02, 0x04, 0x10, 0x20
MORE_FRAGMENTS = 0x2000  # of the IP header
CLIENT, SERVER = 0, 1
MSS = 1400
_ADDRESSES = (bytes([192, 0, 2, 1]), bytes([192, 0, 2, 2]))
_FIRST_SEQ = (2**32 - 20, 2**31 - 20)  # the numbers wrap inside the first message

Rule = tuple[L7Protocol, ...]


class Connection:
    """The segments of one connection. ``replay`` fills in ``dropped`` and ``events``."""

    def __init__(self, rule: Rule, segment_size: int = MSS) -> None:
        self.rule = rule
        self.segments: list[tuple[int, int, int, int, int, bytes]] = []
        self.dropped: list[int] = []  # indexes into segments
        self.events: list[dict[str, Any]] = []
        self._segment_size = segment_size
        self._sent = [0, 0]
        self._seconds = 0
        self.segment(CLIENT, -1, flags=SYN).segment(SERVER, -1, flags=SYN | ACK).segment(CLIENT, 0)

    def segment(self, side: int, offset: int | None, data: bytes = b"", flags: int = ACK) -> Self:
        """Add a segment at a stream offset; None is the end of the stream."""
        offset = self._sent[side] if offset is None else offset
        seq, ack = _FIRST_SEQ[side] + offset, _FIRST_SEQ[1 - side] + self._sent[1 - side]
        self.segments.append(
            (self._seconds, side, seq % 2**32, ack % 2**32 if flags & ACK else 0, flags, data)
        )
        self._sent[side] = max(self._sent[side], offset + len(data))
        return self

    def exchange(self, *messages: bytes) -> Self:
        """Add messages from the client and the server in turn."""
        for turn, message in enumerate(messages):
            for count, start in enumerate(range(0, len(message), self._segment_size), 1):
                if count % 10 == 0:
                    self.segment(1 - turn % 2, None)
                self.segment(turn % 2, None, message[start : start + self._segment_size])
        return self

    def idle(self, seconds: int) -> Self:
        self._seconds += seconds
        return self

    @property
    def delivered(self) -> bytes:
        """The client's data that passed, in the order of sending."""
        dropped = set(self.dropped)
        passed = (each for index, each in enumerate(self.segments) if index not in dropped)
        return b"".join(data for _, side, *_, data in passed if side == CLIENT)


def replay(directory: Path, connections: Sequence[Connection]) -> None:
    vlans = {rule: vlan for vlan, rule in enumerate(dict.fromkeys(each.rule for each in connections), 1)}
    home, logs = directory / "suricata", directory / "logs"
    write_configuration(
        home, logs, {vlan: signatures("policy", "rule", rule) for rule, vlan in vlans.items()}
    )
    settings = yaml.safe_load((home / "suricata.yaml").read_text())
    drops = {"enabled": True, "filename": "drops.json", "types": [{"drop": {"flows": "all"}}]}
    output = {"enabled": True, "filename": "out.pcap"}  # the packets as Suricata would send them
    settings["outputs"] += [{"eve-log": drops}, {"pcap-log": output}]
    del settings["unix-command"], settings["runmode"]
    (home / "suricata.yaml").write_text(f"%YAML 1.1\n---\n{json.dumps(settings, indent=1)}")
    packets = sorted(
        (segment[0], port, index)
        for port, connection in enumerate(connections, 10_000)
        for index, segment in enumerate(connection.segments)
    )
    with (home / "in.pcap").open("wb") as capture:
        capture.write(struct.pack("<IHHQII", 0xA1B2C3D4, 2, 4, 0, 65535, 1))
        for seconds, port, index in packets:
            connection = connections[port - 10_000]
            frame = _frame(vlans[connection.rule], port, *connection.segments[index][1:])
            capture.write(struct.pack("<IIII", 1_800_000_000 + seconds, 0, len(frame), len(frame)) + frame)
    # The empty network namespace keeps Suricata's resets off this machine's network.
    command = ["unshare", "--net", "suricata", "-c", "suricata.yaml", "-l", str(logs), "-r", "in.pcap"]
    options = ["--runmode", "single", "--simulate-ips", "-k", "none"]
    done = subprocess.run([*command, *options], cwd=home, capture_output=True, text=True, timeout=250)
    assert done.returncode == 0, done.stdout + done.stderr
    for path in logs.glob("*.json"):
        for event in map(json.loads, path.read_text().splitlines()):
            if event["event_type"] != "drop":
                connections[event["src_port"] - 10_000].events.append(event)
            elif "pcap_cnt" in event:
                _, port, index = packets[event["pcap_cnt"] - 1]
                connections[port - 10_000].dropped.append(index)


def _frame(vlan: int, port: int, side: int, seq: int, ack: int, flags: int, data: bytes) -> bytes:
    ports = (port, 80) if side == CLIENT else (80, port)
    options = b"\x01\x03\x03\x07" if flags & SYN else bytes(4)  # window scaling
    tcp = struct.pack(
        "!HHIIBBHHH", *ports, seq, ack, 6 << 4, flags & 0xFF, 65535, 0, len(data) if flags & URG else 0
    )
    ip = (
        struct.pack("!BBHIBBH", 0x45, 0, 44 + len(data), flags & MORE_FRAGMENTS, 64, 6, 0)
        + _ADDRESSES[side]
        + _ADDRESSES[1 - side]
    )
    return bytes(12) + struct.pack("!HHH", 0x8100, vlan, 0x0800) + ip + tcp + options + data
