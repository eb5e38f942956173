"""The prober against the kernel's ICMP, in a network namespace that has only a loopback device."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from ipaddress import ip_address

import pytest

from agent.features.nodelatency.prober import DEAD_AFTER, MAX_PROBES, Prober
from agent.features.nodelatency.report import build_report
from apis.stats.latency import is_unreachable
from tests.support.podnet import inside

pytestmark = pytest.mark.lab


@pytest.fixture
def prober() -> Iterator[Prober]:
    command = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"up\n"
        with inside(f"/proc/{holder.pid}/ns/net"):
            made = Prober()
            yield made
            made.close()


@pytest.mark.parametrize("address", ["127.0.0.2", "::1"])
async def test_a_blocked_event_loop_does_not_count_as_latency(prober: Prober, address: str) -> None:
    await prober.configure([("peer", ip_address(address))], 1)
    [target] = prober.targets.values()
    for _ in range(50):  # the kernel enables receive times shortly after the first socket requests them
        await prober.tick()
        time.sleep(0.1)  # noqa: ASYNC251
        unblocked = time.time_ns()
        await prober.tick()
        if target.sent_at < target.received_at < unblocked:
            break
    assert 0 < target.rtt == target.received_at - target.sent_at < unblocked - target.sent_at


async def test_a_loss_is_confirmed_without_waiting_for_the_interval(prober: Prober) -> None:
    await prober.configure([("no-route", ip_address("192.0.2.1"))], 3600)
    for _ in range(DEAD_AFTER):
        assert not await prober.tick()
        assert (await build_report("n", prober.targets.values()))["peerNodeLatencyStats"] == []
    assert await prober.tick()
    [peer] = (await build_report("n", prober.targets.values()))["peerNodeLatencyStats"]
    assert list(map(is_unreachable, peer["targetIPLatencyStats"])) == [True]


async def test_the_probe_rate_is_limited_and_no_peer_starves(prober: Prober) -> None:
    await prober.configure([(f"n{n}", ip_address("127.1.0.1") + n) for n in range(3 * MAX_PROBES)], 1)
    for _ in range(4):
        await prober.tick()
    assert {target.probes for target in prober.targets.values()} == {1}
