"""The kernel's side of IPsec. strongSwan writes policies and keys; they stay when it ends."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

from agent.model import IPAddress

STATISTICS = Path("/proc/net/xfrm_stat")
REQUEST_IDS = range(1_000_000_000, 1_200_000_000)


def request_id(peer: IPAddress) -> int:
    """What ties the policies for a peer to its keys. It is the same for every charon, so the keys of an
    earlier one carry packets until there are new ones. The last digit is for the direction (ipsec.sh)."""
    return REQUEST_IDS.start + 10 * (int(peer) & 0xFFFFFF)


def dropped_without_key() -> int:
    """Packets that a policy wanted encrypted; 0 where the kernel does not count (CONFIG_XFRM_STATISTICS)."""
    try:
        counters = dict(line.split() for line in STATISTICS.read_text().splitlines())
    except FileNotFoundError:
        return 0
    return int(counters["XfrmOutNoStates"])


def remove() -> None:
    """Policies and keys of the tunnels go; those of anybody else stay. Raises OSError, SubprocessError."""
    for policy in _xfrm("policy").splitlines():
        found = re.match(r"(src [^\\]+)\\\s+(dir \w+) .* reqid (\d+)", policy)
        if found and int(found[3]) in REQUEST_IDS:
            _xfrm("state", "deleteall", "reqid", found[3])
            _xfrm("policy", "delete", *found[1].split(), *found[2].split())


def _xfrm(*arguments: str) -> str:
    """A process each: ``ip -batch`` ends after the first deleteall."""
    command = ["ip", "-oneline", "xfrm", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout
