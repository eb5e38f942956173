"""After ``wait_enforced``, the datapath has no cached flow that the committed flows contradict."""

from __future__ import annotations

import asyncio
import socket

import pytest

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import unixctl
from agent.datapath.pipeline.client import Flow, FlowProgrammer, ProgrammerError
from tests.agent.pipeline.nodes import NODE1
from tests.support.ovs import OpenVSwitch, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

CACHED = 3000  # enough that revalidating them takes longer than the reply to a commit


@pytest.fixture
def ovs(tmp_path_factory):
    with OpenVSwitch(tmp_path_factory.mktemp("r"), unique("reval")) as ovs:
        ovs.vsctl("set", "open_vswitch", ".", "other_config:max-idle=600000")
        ovs.vsctl("add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev")
        ovs.vsctl("add-port", "br-int", "out", "--", "set", "interface", "out", "type=internal")
        ovs.vsctl("set-fail-mode", "br-int", "secure")
        ovs.namespace.run("ip", "link", "set", "br-int", "up")
        yield ovs


@pytest.fixture
async def programmer(ovs, tmp_path):
    """A programmer for the kernel datapath, which does not purge the cache."""
    programmer = FlowProgrammer(ovs.run_dir / "br-int.mgmt", NODE1, tmp_path, unixctl=ovs.vswitchd_control)
    await programmer.start(timeout=60)
    await programmer.synchronize()
    yield programmer
    await programmer.stop()


async def test_no_cached_flow_passes_what_the_flows_now_drop(ovs, programmer):
    async def passing():
        dump = await unixctl.call(ovs.vswitchd_control, "dpctl/dump-flows", unixctl.USERSPACE, timeout=60)
        return sum("0x88b5" in line and not line.endswith("drop") for line in dump.splitlines())

    async def fill():
        for number in range(CACHED):
            sender.send(b"\2" * 8 + number.to_bytes(4) + b"\x88\xb5" + bytes(50))
            if number % 50 == 0:
                await asyncio.sleep(0.002)
        return await passing() > CACHED / 2

    unused_source = Flow.of(0, 60_001, m.dl_src("02:00:00:00:00:01"), b"", 1 << 48)  # caches each source
    passes = Flow.of(0, 60_000, b"", a.instructions(a.output(1)), 1 << 48)
    with inside(ovs.namespace.path):
        sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    with sender:
        sender.bind(("br-int", 0))
        for _ in range(3):
            programmer.set_flows("test", [unused_source, passes])
            await programmer.commit()
            await eventually(fill, "the cache is full")
            programmer.set_flows("test", [unused_source])
            await programmer.wait_enforced()
            assert await passing() == 0


async def test_an_unreachable_control_socket_is_an_error(ovs, programmer):
    ovs.vswitchd_control.unlink()
    with pytest.raises(ProgrammerError, match="has not revalidated"):
        await programmer.wait_enforced()
