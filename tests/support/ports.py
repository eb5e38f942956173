"""Port numbers for sockets that tests bind in a lab's network namespaces."""

from __future__ import annotations

import itertools

from lab.probing.ports import FIRST

# Above the servers' fixed ports, and below those of probes, NodePorts and the kernel's ephemeral ports.
_ports = itertools.cycle(range(12_000, FIRST))


def fresh_port() -> int:
    """Return a port that no test of this process has used recently.

    Test files can share a lab, where TIME_WAIT sockets, conntrack entries and flow records outlive a test.
    """
    return next(_ports)
