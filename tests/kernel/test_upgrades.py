"""From the present version back to a released one and up again, on the kernel datapath, while pods talk.

An agent's Pod has Open vSwitch in it there, so an upgrade ends both. What the kernel forwards meanwhile was
put there by the other version, and so were the marks of the connections that it tracks.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from lab.handle import Lab
from lab.probing import Prober
from tests.e2e.policysets import Operation
from tests.e2e.runner import Arena
from tests.e2e.test_faults import policy
from tests.e2e.test_restarts import conversations
from tests.kernel.test_restarts import denied_streams, enforce_policies, start_vswitchd
from tests.support import release
from tests.support.lab import print_logs, running_lab

RELEASES = (release.FIRST, release.V0_2_0, release.AFTER_0_2_0)
# Each round has two replacements, which its connections must outlive. None is the present version.
ROUNDS = (
    (("node-1", release.FIRST), ("node-2", release.V0_2_0)),
    (("node-1", None), ("node-2", None)),
    (("node-1", release.AFTER_0_2_0), ("node-1", None)),
)
pytestmark = [
    pytest.mark.kernel,
    pytest.mark.timeout(900),
]
PRESENT = Path(sys.executable).parents[1]
PATIENCE = 8.0  # two labs share the guest's only processor
INTERVAL = 0.1  # seconds between the messages of a connection
CLOSING = policy("z", "closing", podSelector={}, policyTypes=["Ingress"])
OPENING = Operation("delete", "z", "closing", CLOSING.manifest)


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    # Released agents lack the settings for long periods.
    with running_lab("upgrade", datapath="kernel", failover=True) as made:
        yield made


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    """Without static pods: the released agent cuts them off when it starts."""
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            made = Arena(lab, client, prober, [4], PATIENCE)
            await made.prepare(lab.directory.nodes(), static=False)
            yield made


def replace(lab: Lab, node: str, environment: Path) -> float:
    """Replace the agent and Open vSwitch, like a new Pod. Return how long ovs-vswitchd took to start."""
    agent, switch = f"{node}/antrea-agent", f"{node}/ovs-vswitchd"
    lab.stop_process(agent)
    lab.stop_process(switch)
    starting = start_vswitchd(lab, node)
    lab.replace_process(agent, environment)
    return starting


@pytest.mark.skipif(any(map(release.why_not, RELEASES)), reason=release.NO_HISTORY)
async def test_neither_an_upgrade_nor_the_way_back_breaks_a_connection(
    arena: Arena, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # An agent that starts has the processor: what waits meanwhile must fit into a socket.
    monkeypatch.setenv("ECHO_INTERVAL", str(INTERVAL))
    lab, nodes = arena.lab, arena.lab.directory.nodes()
    installations = {
        commit: release.Installation(tmp_path / commit[:8], release.source(commit)) for commit in RELEASES
    }
    await enforce_policies(arena)
    denied = denied_streams(arena, nodes[0])
    try:
        for replacements in ROUNDS:
            starting = 0.0  # tunnelled packets can be lost while ovs-vswitchd starts
            with conversations(arena) as talking:
                for (node, commit), change in zip(replacements, (CLOSING, OPENING), strict=True):
                    environment = installations[commit].commands.parent if commit else PRESENT
                    starting += await asyncio.to_thread(replace, lab, node, environment)
                    await arena.operate(change)
                    assert await arena.disagreements([("TCP", 80)]) == []
                    pid = lab.process(f"{node}/antrea-agent")["pid"]
                    assert next((each for each in RELEASES if installations[each].runs(pid)), None) == commit
                found = await asyncio.to_thread(lambda: [(each.name, each.end()) for each in talking])
            for name, counted in found:
                print(name, counted, f"{replacements=} {starting=:.1f}")
                if name.endswith("tcp"):
                    assert counted["echoed"] == counted["sent"], f"{name} broke: {counted}"
                else:
                    expected = counted["sent"] - starting / INTERVAL
                    assert counted["echoed"] > 0.9 * expected, f"{name} lost datagrams: {counted}"
        for stream in denied:
            stream.stop()
        assert [str(stream.probe) for stream in denied if stream.leaks()] == []
        assert min(len(stream.results()) for stream in denied) > 0
    except BaseException:
        print_logs(lab, 60)
        raise


def test_clean_node_removes_the_kernel_datapath(lab: Lab, tmp_path: Path) -> None:
    """This is the node's part of `antctl uninstall`. It is last because the node is unusable afterwards."""
    node = lab.directory.nodes()[0]

    def shell(script: str) -> str:
        return lab.run_on_node(node, ["sh", "-ec", script], timeout=300).stdout

    lab.stop_process(f"{node}/antrea-agent")
    lab.stop_process(f"{node}/ovs-vswitchd")
    shell("ip link show antrea-egress0 || ip link add antrea-egress0 type dummy")
    shell("ip rule add fwmark 1 table 101; ip route add default dev lo table 101")  # as for an Egress subnet
    shell("ip route add 10.99.0.0/24 dev eth0 proto 97")  # as for noEncap
    shell("ip rule add fwmark 2 table 200; nft add table inet firewall")
    show = "ip -brief link; ip rule; ip route show table all; nft list tables"
    own = ["antrea", "ovs-system", "genev_sys_6081", "proto 97", "lookup 101", "table 101"]
    foreign = ["eth0", "lookup 200", "inet firewall"]
    before = shell(show)
    assert [each for each in own + foreign if each not in before] == []

    shell(f"{sys.executable} -m agent.container.clean_node --host={tmp_path} --device=br-int")
    after = shell(show)
    assert [each for each in own + foreign if each in after] == foreign
    shell("ip link add other up type geneve external dstport 6081")
