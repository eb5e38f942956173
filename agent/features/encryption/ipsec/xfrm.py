"""Read and remove the kernel's IPsec (XFRM) state. strongSwan's policies and keys remain after it exits."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

from agent.net.model import IPAddress

STATISTICS = Path("/proc/net/xfrm_stat")
REQUEST_IDS = range(1_000_000_000, 1_200_000_000)


def request_id(peer: IPAddress) -> int:
    """Return the XFRM reqid that links a peer's policies to its SAs. It is stable, so SAs keep working across
    charon restarts. The last digit is reserved for the direction (ipsec.sh).
    """
    return REQUEST_IDS.start + 10 * (int(peer) & 0xFFFFFF)


def dropped_without_key() -> int:
    """Return the number of packets dropped for lack of an SA; 0 without CONFIG_XFRM_STATISTICS."""
    try:
        counters = dict(line.split() for line in STATISTICS.read_text().splitlines())
    except FileNotFoundError:
        return 0
    return int(counters["XfrmOutNoStates"])


def remove() -> None:
    """Delete the XFRM policies and SAs of Antrea's tunnels only. Raises OSError or SubprocessError."""
    for policy in _xfrm("policy").splitlines():
        found = re.match(r"(src [^\\]+)\\\s+(dir \w+) .* reqid (\d+)", policy)
        if found and int(found[3]) in REQUEST_IDS:
            _xfrm("state", "deleteall", "reqid", found[3])
            _xfrm("policy", "delete", *found[1].split(), *found[2].split())


def _xfrm(*arguments: str) -> str:
    """Run one ``ip xfrm`` command. ``ip -batch`` would exit after the first deleteall."""
    command = ["ip", "-oneline", "xfrm", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout
