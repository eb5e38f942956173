"""How many packets a second a capture keeps. The aim is 20,000 without loss. Needs root.

    python -m benchmarks.packetcapture

The agent's recorder process captures UDP datagrams of 1 kB on a veth pair in a private network namespace.
"""

from __future__ import annotations

import asyncio
import resource
import socket
import tempfile
import time
from contextlib import aclosing
from typing import Any

from agent.features.packetcapture.capture import run_recorder
from agent.features.packetcapture.recorder import Job
from benchmarks import common
from tests.agent.packetcapture.wire import DEVICE, Frame, veth_pair

RATES = {f"{rate:,}": rate for rate in (20_000, 50_000, 100_000)}
COLUMNS = ("packets/s", "sent/s", "captured", "dropped", "CPU µs/packet")
SECONDS = 3
BURST = 100


def _packet_count(rate: int) -> int:
    return common.size(rate * SECONDS, smoke=BURST)


def send(sock: socket.socket, rate: int) -> float:
    """Send at this rate, and return the rate that was reached."""
    frame, began = Frame(size=1000).encode(), time.monotonic()
    for sent in range(0, _packet_count(rate), BURST):
        time.sleep(max(0.0, began + sent / rate - time.monotonic()))
        for _ in range(BURST):
            sock.send(frame)
    return _packet_count(rate) / (time.monotonic() - began)


def children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


async def capture(sock: socket.socket, directory: str, rate: int) -> dict[str, Any]:
    timeout = common.size(4 * SECONDS, smoke=240)  # ends a capture that lost packets
    job = Job(DEVICE, "pod", "udp", f"{directory}/a.pcapng", _packet_count(rate), timeout, 1 << 30)
    before = children_cpu()
    async with aclosing(run_recorder(job)) as reports:
        await anext(reports)
        reached = await asyncio.to_thread(send, sock, rate)
        last = [report async for report in reports][-1]
    cost = (children_cpu() - before) * 1e6 / last.captured
    return dict(zip(COLUMNS[1:], (reached, last.captured, last.dropped, cost), strict=True))


def measure(row: str, progress: common.Progress) -> dict[str, Any]:
    with veth_pair() as sock, tempfile.TemporaryDirectory() as directory:
        return asyncio.run(capture(sock, directory, RATES[row]))


def main() -> None:
    arguments = common.parser(__doc__, list(RATES)).parse_args()
    common.run(f"Packet capture on {common.conditions()}", COLUMNS, list(RATES), measure, arguments)


if __name__ == "__main__":
    main()
