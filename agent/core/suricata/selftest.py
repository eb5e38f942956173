"""Check that this machine's Suricata works with the agent's configuration and scripts.

The image build runs ``python3 -m agent.core.suricata.selftest`` as root. Suricata loads the scripts only when
a packet arrives, so the check replays a connection from a capture file.
"""

from __future__ import annotations

import asyncio
import json
import os
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

from agent.core.suricata import process, settings
from agent.core.suricata.signatures import signatures
from agent.net.model import L7Protocol

_VLAN, _SYN, _ACK = 1, 0x02, 0x10
_TIMEOUT = 600  # seconds; an image for another architecture is built under emulation
_RULE = (L7Protocol("http", "shop.test", "GET", "/allowed"), L7Protocol("tls", "shop.test"))
_EXPECTED = {"/allowed": "allowed", "/forbidden": "blocked"}


def check(executable: str, scratch: Path) -> None:
    """Raise SuricataError unless Suricata allows one request and rejects another."""
    home, logs = scratch / "suricata", scratch / "logs"
    process.write_configuration(home, logs, {_VLAN: signatures("policy", "rule", _RULE, logged=True)})
    (home / "export.yaml").write_text(settings.listening("lo", "export.json"))
    (home / "in.pcap").write_bytes(_capture())
    replay = (executable, "-l", str(logs), "-r", "in.pcap", "--runmode=single", "-k", "none")
    _run(home, *replay, "-c", "suricata.yaml", "--simulate-ips")
    events = [json.loads(line) for path in logs.glob("eve-*") for line in path.read_text().splitlines()]
    found = {each["http"]["url"]: each["alert"]["action"] for each in events if {"http", "alert"} <= {*each}}
    if found != _EXPECTED:
        raise process.SuricataError(f"the scripts' verdicts are {found} instead of {_EXPECTED}")
    _run(home, *replay, "-c", "export.yaml", "-S", os.devnull)
    if "/allowed" not in (logs / "export.json").read_text():
        raise process.SuricataError("it logs no HTTP requests for flow export")


def _run(home: Path, *command: str) -> None:
    subprocess.run([*command, "--set", "unix-command.enabled=no"], cwd=home, timeout=_TIMEOUT, check=True)


def _capture() -> bytes:
    """Return a connection in the pcap format. It uses loopback, because Suricata may send real resets."""
    requests = "".join(f"GET {path} HTTP/1.1\r\nHost: shop.test\r\n\r\n" for path in _EXPECTED).encode()
    capture = struct.pack("<IHHQII", 0xA1B2C3D4, 2, 4, 0, 65535, 1)
    for ports, seq, ack, flags, data in (
        ((10_000, 9), 100, 0, _SYN, b""),
        ((9, 10_000), 200, 101, _SYN | _ACK, b""),
        ((10_000, 9), 101, 201, _ACK, b""),
        ((10_000, 9), 101, 201, _ACK, requests),
    ):
        ethernet = struct.pack("!12xHHH", 0x8100, _VLAN, 0x0800)
        ip = struct.pack("!BxH4xBB2x", 0x45, 40 + len(data), 64, 6) + bytes([127, 0, 0, 1]) * 2
        frame = ethernet + ip + struct.pack("!HHIIBBH4x", *ports, seq, ack, 5 << 4, flags, 65535) + data
        capture += struct.pack("<IIII", 1_800_000_000, 0, len(frame), len(frame)) + frame
    return capture


def main() -> None:
    try:
        executable = asyncio.run(process.find())
        asyncio.run(process.check_scripting(executable))
        with tempfile.TemporaryDirectory() as scratch:
            check(executable, Path(scratch))
    except (process.SuricataError, OSError, subprocess.SubprocessError) as error:
        sys.exit(f"This Suricata cannot be used for layer 7 rules: {error}")


if __name__ == "__main__":
    main()
