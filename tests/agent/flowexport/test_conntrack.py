"""Polls of real conntrack tables."""

from __future__ import annotations

import asyncio
import collections
from contextlib import suppress
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import unixctl
from agent.datapath.pipeline.cookies import Category
from agent.features.flowexport import flows, kernel
from agent.features.flowexport.counters import Counters
from agent.features.flowexport.kernel import KernelConntrack
from agent.features.flowexport.lookups import Lookups
from agent.features.flowexport.userspace import UserspaceConntrack
from agent.host import conntrack
from agent.host.gateway import write_settings
from agent.host.netlink_framing import headers
from apis.flow.record import EndReason
from tests.agent.flowexport.parts import POD, Parts, packed, send, tracked_namespace
from tests.agent.pipeline.enforcing import running_agent, three_pods
from tests.support.ovs import run
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


def test_the_kernel_is_followed_from_poll_to_poll() -> None:
    async def polled() -> list[tuple[int, int, int]]:
        await table.poll()
        return [
            (flow.flow_end_reason, flow.octet_total_count, flow.octet_delta_count) for flow in parts.due()
        ]

    async def scenario() -> None:
        active, end = EndReason.ACTIVE_TIMEOUT, EndReason.END_OF_FLOW
        assert await polled() == [(active, 128, 0)], "the last agent has told of that packet"
        send(range(1, 500))
        assert await polled() == [(active, 128, 128)] * 499
        assert await polled() == []
        send([7, 7])
        assert await polled() == [(active, 384, 256)]
        conntrack.forget(4, conntrack.connections(4, [packed(POD)]))
        send([8])  # the same ports and counts as before
        assert [one for one in await polled() if one[0] != end] == [(active, 128, 128)]
        assert len(table.known) == len(parts.backlog) == 1
        write_settings({"net/netfilter/nf_conntrack_acct": "0"})
        send([9])
        assert await polled() == [(active, 0, 0)]

    with tracked_namespace():
        send([0])
        parts = Parts()
        table = KernelConntrack(parts.tracker, Lookups())
        asyncio.run(scenario())


def test_the_order_of_a_dump_does_not_matter() -> None:
    """The kernel's own messages, shuffled, left out and repeated, as when its table changes meanwhile."""

    def messages() -> list[bytes]:
        with conntrack.connect() as sock:
            return sorted(
                data[at : at + header[0]] for data in conntrack.dump(sock) for at, header in headers(data)
            )

    async def follow(polls: list[tuple[list[tuple[int, int]], bool]]) -> None:
        table = KernelConntrack(Parts().tracker, Lookups())
        for listed, breaks in polls:

            def dump(_, without, listed=listed, breaks=breaks):
                yield from (ages[age][server] for server, age in listed)
                if breaks:
                    yield from [b""] * 40
                    raise TimeoutError

            with mock.patch.object(conntrack, "dump", dump), suppress(TimeoutError):
                await table.poll()
                known = {
                    one.asked[3][-1]: one.counts[0] for shard in table.known.shards for one in shard.values()
                }
                assert known == {server: (1, 2, 1)[age] for server, age in listed}

    @settings(deadline=None)
    @given(st.lists(st.tuples(st.lists(st.tuples(st.integers(0, 4), st.integers(0, 2))), st.booleans())))
    def check(polls) -> None:
        asyncio.run(follow(polls))

    with tracked_namespace():
        ages = []  # after one packet, after two, and with the same ports used again
        for again in (False, False, True):
            if again:
                conntrack.forget(4, conntrack.connections(4, [packed(POD)]))
            send(range(5))
            ages.append(messages())
        check()


def test_sleep_delays_no_count_and_an_end_by_one_round_at_most(monkeypatch: pytest.MonkeyPatch) -> None:
    def forget(servers) -> None:
        conntrack.forget(4, conntrack.connections(4, [packed(f"127.1.0.{server}") for server in servers]))

    def known(table: KernelConntrack) -> dict[int, int]:
        return {one.asked[3][-1]: one.counts[0] for shard in table.known.shards for one in shard.values()}

    async def follow(steps) -> None:
        forget(range(6))
        table, packets = KernelConntrack(Parts().tracker, Lookups()), collections.Counter()
        for step, servers in [*steps, *[("send", [])] * len(kernel.TURNS)]:
            if step == "restart":
                table = KernelConntrack(Parts().tracker, Lookups())
            elif step == "strange marks":
                with conntrack.connect() as sock:
                    entries = [one for shard in table.known.shards for one in shard.values()]
                    named = [one.shape.marking_head + one.key for one in entries]
                    for one, bits in zip(named, (0b1, 0b111, 0b11000, 0xFF, 0x80, 0xC0), strict=False):
                        conntrack.set_marks(sock, [one], bits << r.TURN_MARK.first, r.TURN_MARK.mask)
                table = KernelConntrack(Parts().tracker, Lookups())
            elif step == "expire":
                forget(servers)
                for server in servers:
                    del packets[server]
            else:
                send(servers)
                packets.update(servers)
            await table.poll()
            assert known(table).items() >= packets.items()
        assert known(table) == packets
        with conntrack.connect() as sock:
            assert not any(conntrack.dump(sock, without=r.ASLEEP_MARK.mask)), "all sleep by now"

    @settings(deadline=None, max_examples=10)
    @example([("send", range(6)), ("strange marks", []), ("send", []), ("expire", range(5))])
    @given(
        st.lists(
            st.tuples(st.sampled_from(["send", "send", "expire", "restart"]), st.lists(st.integers(0, 5))),
            min_size=6,
        )
    )
    def check(steps) -> None:
        asyncio.run(follow(steps))

    monkeypatch.setattr(kernel, "MANY", 1)
    with tracked_namespace():
        check()


def test_marks_are_set_however_many_connections_are_gone_meanwhile() -> None:
    with tracked_namespace():
        table = KernelConntrack(Parts().tracker, Lookups())
        send(range(12_000))
        asyncio.run(table.poll())
        conntrack.forget(4, conntrack.connections(4, [packed(POD)]))
        asyncio.run(table.poll())
        assert len(table.known) == 0


async def test_userspace_datapath_counts_connections_only_up_to_the_limit(
    tmp_path_factory: pytest.TempPathFactory, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with three_pods(tmp_path_factory.mktemp("o")) as net:
        async with running_agent(net, tmp_path) as agent:
            parts, programmer, (a, b, c) = Parts(), agent.programmer, (net.hosts[name] for name in "abc")
            parts.pods.begin(packed(a.ip(4)), ("x", "a", ""), 0)
            counters = Counters(programmer, most=1)
            counters.want(True)
            programmer.set_flows(
                "export", list(flows.static(programmer.builder(Category.FLOW_EXPORT), False, True))
            )
            await programmer.commit()
            table = UserspaceConntrack(parts.tracker, programmer.restoration.control, counters)
            for target in b, b, c:
                run("nsenter", f"--net={a.namespace}", "ping", "-c1", target.ip(4))
            seen: dict[str, tuple[int, int]] = {}

            async def octets() -> dict[str, tuple[int, int]]:
                await table.poll()
                for flow in parts.due():
                    assert (flow.protocol_identifier, flow.source_transport_port) == (1, 0)
                    seen[flow.destination_ip] = flow.octet_total_count, flow.reverse_octet_total_count
                return seen

            await eventually(octets, equals={b.ip(4): (168, 168), c.ip(4): (0, 0)})
            assert "raise flowExporter.maxCountedConnections" in caplog.text
            assert (await programmer.synchronize()).total == 0, "a restart would send nothing"
            with pytest.raises(unixctl.UnixctlError, match="refused"):
                await anext(
                    unixctl.lines(programmer.restoration.control(), "dpctl/dump-conntrack", "netdev@no")
                )
