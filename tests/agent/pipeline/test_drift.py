"""The flow programmer undoes other programs' changes in a real Open vSwitch, and is silent otherwise."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from agent.datapath.openflow import bundle as bundle_module
from agent.datapath.openflow.bundle import Bundle
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import messages as msg
from agent.datapath.pipeline import programmer as programmer_module
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import MISS
from agent.datapath.pipeline.client import Bucket, Group, Meter
from agent.datapath.pipeline.cookies import Category, cookie
from agent.datapath.pipeline.drift import POLL_ALL, DriftDetector
from agent.datapath.pipeline.installer import Installer
from agent.datapath.pipeline.tables import Layout
from tests.agent.pipeline.test_programmer import BRIDGE, NETDEV, bridge, flow, make, populate  # noqa: F401
from tests.support.ovs import OpenVSwitch, unique
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

NODE = replace(NETDEV, proxy=True)
OURS = "table=7,priority=9,ip"
ACTIONS = "actions=meter:7,group:9"


class Bench:
    """A programmer with policies, a group and a meter. It counts the programmer's checks and dumps."""

    def __init__(self, ovs: OpenVSwitch, directory: Path) -> None:
        self.ovs, self.directory = ovs, directory
        self.checks = self.dumps = 0
        self.repaired: list[Collection[str]] = []

    async def start(self, *, declare: bool = True) -> None:
        self.programmer = programmer = make(self.ovs, self.directory, NODE)
        programmer.repairs.listeners.append(lambda _, parts: self.repaired.append(parts))
        if declare:
            populate(programmer, NODE, self.directory)
            programmer.want_group("o", Group(9, msg.GROUP_SELECT, (Bucket(a.resubmit(9), 100),)))
            programmer.want_meter("o", Meter(7, 100, 200))
            miss = programmer.builder(Category.SERVICE).flow(t.SESSION_AFFINITY, MISS, do=(a.load(4, 1),))
            programmer.set_flows("o", [flow(9, a.apply(a.meter(7) + a.group(9))), miss])
        await programmer.start()
        await programmer.synchronize(keep_unclaimed=True)

    def ofctl(self, command: str) -> str:
        verb, *arguments = command.split()
        return self.ovs.ofctl("--names", verb, self.ovs.bridge(BRIDGE), *arguments)

    def state(self) -> list[str]:
        text = self.ofctl("dump-flows --no-stats") + self.ofctl("dump-groups") + self.ofctl("dump-meters")
        return sorted(line for line in text.splitlines() if "xid=" not in line)

    async def expect_repair(self, *commands: str) -> Collection[str]:
        """Run ovs-ofctl commands between two checks, wait for the repair, and return the reported parts."""
        before, count = self.state(), len(self.repaired)
        async with self.programmer._lock:
            for command in commands:
                self.ofctl(command)
            assert self.state() != before
        await eventually(lambda: len(self.repaired) > count)
        await self.wait_for_checks()
        assert (self.state(), len(self.repaired)) == (before, count + 1)
        return self.repaired[-1]

    async def wait_for_checks(self) -> None:
        """Wait until each periodic check has run."""
        await self.programmer.barrier()
        last = self.checks + POLL_ALL + 1
        await eventually(lambda: self.checks > last)


@pytest.fixture(scope="module")
def ovs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenVSwitch]:
    with OpenVSwitch(tmp_path_factory.mktemp("d"), unique("aodr")) as ovs:
        yield ovs


@pytest_asyncio.fixture
async def bench(
    bridge: OpenVSwitch,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[Bench]:
    bench = Bench(bridge, tmp_path)

    def count_calls(kind: type, method: str, counter: str) -> None:
        original: Callable[..., object] = getattr(kind, method)

        def counting(*arguments: object) -> object:
            setattr(bench, counter, getattr(bench, counter) + 1)
            return original(*arguments)

        monkeypatch.setattr(kind, method, counting)

    count_calls(DriftDetector, "check", "checks")
    count_calls(Installer, "dump", "dumps")
    monkeypatch.setattr(programmer_module, "LOOK", 0.005)
    await bench.start()
    yield bench
    await bench.programmer.stop()


SEVENTH, AFFINITY = {f"table {Layout.for_node(NODE).names[7]}"}, {"table SessionAffinity"}
CHANGES = {
    "actions": ([f"mod-flows {OURS},actions=drop --strict"], SEVENTH),
    "cookie": ([f"add-flow {OURS},cookie=5,{ACTIONS}"], SEVENTH),
    "priority": (
        [f"del-flows {OURS} --strict", f"add-flow table=7,priority=8,ip,cookie={1 << 48},{ACTIONS}"],
        SEVENTH,
    ),
    "added flow": (["add-flow table=7,priority=65000,actions=NORMAL"], SEVENTH),
    "added flow with a timeout": (["add-flow table=7,priority=8,idle_timeout=600,actions=NORMAL"], SEVENTH),
    "unused table": (["add-flow table=200,actions=drop"], {"table 200"}),
    "deleted flow": ([f"del-flows {OURS} --strict"], SEVENTH),
    "table-miss flow among learned flows": (["del-flows table=SessionAffinity"], AFFINITY),
    "added flow among learned flows": (["add-flow table=SCTPLearned,actions=drop"], {"table SCTPLearned"}),
    "changed group": (["mod-group group_id=9,type=select,bucket=actions=drop"], {"groups"}),
    "inserted bucket": (
        ["insert-buckets group_id=9,command_bucket_id=last,bucket=bucket_id:5,actions=drop"],
        {"groups"},
    ),
    "added group": (["add-group group_id=10,type=all"], {"groups"}),
    "deleted groups": (["del-groups"], {"groups", *SEVENTH}),
    "changed meter": (["mod-meter meter=7,pktps,band=type=drop,rate=1"], {"meters"}),
    "added meter": (["add-meter meter=8,pktps,band=type=drop,rate=1"], {"meters"}),
    "deleted meter": (["del-meter meter=7"], {"meters", *SEVENTH}),
}


@pytest.mark.parametrize("change", CHANGES)
async def test_change_is_undone_and_reported_once(bench: Bench, change: str) -> None:
    commands, parts = CHANGES[change]
    assert await bench.expect_repair(*commands) == parts


async def test_emptied_bridge_is_restored(bench: Bench) -> None:
    assert {"table Output", "table SessionAffinity"} < set(await bench.expect_repair("del-flows"))


async def test_own_changes_and_learned_flows_cause_no_dump(bench: Bench) -> None:
    programmer, dumps = bench.programmer, bench.dumps
    programmer.want_group("more", Group(10))
    programmer.want_meter("more", Meter(8, 1, 1))
    programmer.set_flows(
        "more", [flow(number, a.apply(a.meter(8) + a.group(10))) for number in range(10, 5000)]
    )
    await programmer.commit()
    programmer.remove_owner("more")
    await programmer.commit()
    learned = cookie(programmer.round, Category.SERVICE, 9)
    for table in programmer.layout.learned:
        action = f"learn(table={table},cookie={learned},priority=200,hard_timeout=1,NXM_OF_ETH_SRC[])"
        bench.ofctl(f"packet-out in_port=controller,packet={bytes(14).hex()},actions={action}")

    def learned_flows() -> str:
        return bench.ofctl(f"dump-flows --no-stats cookie={learned}/-1")

    await bench.wait_for_checks()
    await eventually(learned_flows, equals="", in_thread=True)
    await bench.wait_for_checks()
    assert (bench.dumps, bench.repaired) == (dumps, [])


async def test_change_without_effect_sends_nothing(bench: Bench) -> None:
    dumps = bench.dumps
    bench.programmer.set_flows("not committed", [flow(77)])
    before = bench.state()
    bench.ofctl(f"add-flow {OURS},cookie={1 << 48},{ACTIONS}")
    await bench.wait_for_checks()
    assert (bench.dumps, bench.repaired, bench.state()) == (dumps + 1, [], before)


async def test_changes_are_undone_while_ovs_pauses_the_monitor(bench: Bench, tmp_path: Path) -> None:
    many = tmp_path / "flows"
    # The matches differ, because OVS is much slower to delete flows that differ only in priority.
    many.write_text("".join(f"table=7,tcp,tp_dst={number},actions=drop\n" for number in range(20_000)))
    # The test blocks the event loop, so the updates queue up in OVS.
    parts = await bench.expect_repair(f"add-flows {many} --bundle", "mod-flows table=Output,actions=drop")
    assert parts == {"table Output", *SEVENTH}
    await eventually(lambda: int(bench.ovs.appctl("coverage/read-counter", "ofmonitor_pause")) > 0)
    assert await bench.expect_repair(f"del-flows {OURS} --strict") == SEVENTH


async def test_repair_that_times_out_is_completed_and_reported(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask = Bundle._ask_control

    async def stall_once(bundle: Bundle, kind: msg.BundleControl):
        if kind != msg.BundleControl.COMMIT_REQUEST:
            return await ask(bundle, kind)
        monkeypatch.setattr(Bundle, "_ask_control", ask)
        with bench.ovs.vswitchd_stopped(), monkeypatch.context() as patch:
            patch.setattr(bundle_module, "ANSWER_TIMEOUT", 0.1)
            return await ask(bundle, kind)

    monkeypatch.setattr(Bundle, "_ask_control", stall_once)
    connection = bench.programmer._connection
    assert await bench.expect_repair(f"del-flows {OURS} --strict") == SEVENTH
    assert connection.is_lost


async def test_previous_agents_flows_are_repaired_until_they_are_pruned(bench: Bench) -> None:
    await bench.programmer.stop()
    await bench.start(declare=False)
    assert bench.programmer.has_unclaimed
    parts = await bench.expect_repair("mod-flows table=IngressDefaultRule,actions=goto_table:IngressMetric")
    assert parts == {"table IngressDefaultRule"}


async def test_restart_of_vswitchd_is_no_repair_and_monitoring_resumes(bench: Bench) -> None:
    before = bench.state()
    await asyncio.to_thread(bench.ovs.kill_vswitchd)
    await asyncio.to_thread(bench.ovs.start_vswitchd)
    await eventually(bench.state, equals=before, in_thread=True)
    await bench.wait_for_checks()
    assert bench.repaired == []
    assert await bench.expect_repair(f"mod-flows {OURS},actions=drop --strict") == SEVENTH


async def test_switch_that_refuses_flow_monitors_is_polled(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Open vSwitch 2.17 does not know the request. This version refuses one of an unknown type."""
    monkeypatch.setattr(msg, "table_monitors_request", lambda xid, _: msg.multipart_request(xid, 99))
    await bench.programmer.stop()
    await bench.start(declare=False)
    for command in (f"mod-flows {OURS},actions=drop --strict", f"del-flows {OURS} --strict"):
        assert await bench.expect_repair(command) == SEVENTH
