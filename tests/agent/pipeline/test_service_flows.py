"""Services in a real Open vSwitch: whatever happened before, its flows and groups are those of a fresh start;
and no flow ever leads to a group with the endpoints of another Service."""

from __future__ import annotations

import asyncio
import itertools
import re
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from agent.datapath.pipeline.client import FlowProgrammer, GroupNumbers
from agent.features.proxy import load_balancer_flows
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType, PortKey
from agent.features.proxy.service_flows import ServiceFlows
from agent.net.model import NodeConfig
from tests.agent.pipeline.nodes import DUAL, NODE1, ip
from tests.support.ovs import OpenVSwitch, unique

pytestmark = pytest.mark.lab

BRIDGE = "br-int"
NODE = replace(NODE1, proxy=True, proxy_all=True, userspace_datapath=True)
SERVICES = range(1, 4)
Ports = dict[PortKey, BalancedPort]


@pytest.fixture(scope="module")
def ovs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenVSwitch]:
    with OpenVSwitch(tmp_path_factory.mktemp("p"), unique("aosf")) as ovs:
        ovs.vsctl(
            "add-br", BRIDGE, "--", "set", "bridge", BRIDGE, "datapath_type=netdev", "fail_mode=secure",
            "protocols=OpenFlow10,OpenFlow15",
        )  # fmt: skip
        yield ovs


class Agent:
    """The side of an agent that balances Services, from its start to its end."""

    rounds = itertools.count(1)

    def __init__(self, ovs: OpenVSwitch, run_dir: Path, node: NodeConfig = NODE) -> None:
        self.numbers = GroupNumbers(run_dir / "group-numbers")
        last = None if self.numbers.trusted else next(self.rounds)  # what is left means nothing any more
        self.programmer = FlowProgrammer(ovs.run_dir / f"{BRIDGE}.mgmt", node, run_dir, last_round=last)
        self.services = ServiceFlows(self.programmer, node, self.numbers)
        self.services.install_static()

    async def start(self) -> int:
        """How much it sent before it knows any Service."""
        await self.programmer.start()
        return (await self.programmer.synchronize(keep_unclaimed=True)).total

    async def know(self, ports: Ports) -> int:
        """All Services are known. How much it sent for that."""
        self.services.apply(ports)
        sent = (await self.programmer.commit()).total
        self.services.forget_unknown()
        return sent + (await self.programmer.prune()).total

    async def stop(self) -> None:
        await self.programmer.stop()
        self.numbers.close()


def address(service: int, last: int) -> str:
    """Of a Service; its endpoints have such addresses too, which tells whose they are."""
    return f"10.{service}.0.{last}"


def key(service: int) -> PortKey:
    return PortKey("default", f"s{service}", "", 4)


def port(
    service: int, endpoints: int, *, local: int = 0, affinity: int = 0, outside: bool = False
) -> BalancedPort:
    frontends = [Frontend(FrontendType.CLUSTER_IP, ip(address(service, 250)), 80)]
    if outside:
        frontends.append(Frontend(FrontendType.LOAD_BALANCER, ip(address(service, 251)), 80, local_only=True))
        frontends.append(Frontend(FrontendType.NODE_PORT, None, 30000 + service))
    found = tuple(
        Endpoint(ip(address(service, last)), 8080, local=last <= local) for last in range(1, endpoints + 1)
    )
    return BalancedPort("TCP", tuple(frontends), found, found[:local] if outside else None, affinity)


def misled(ovs: OpenVSwitch) -> list[str]:
    """Flows for one Service that lead to the endpoints of another."""
    groups = {
        int(number): set(re.findall(r"set_field:0xa(\w\w)00\w\w->reg3", buckets))
        for number, buckets in re.findall(r"group_id=(\d+)(.*)", ovs.ofctl("dump-groups", ovs.bridge(BRIDGE)))
    }
    found = []
    for line in ovs.ofctl("--no-stats", "dump-flows", ovs.bridge(BRIDGE)).splitlines():
        leads = re.search(r"nw_dst=10\.(\d+)\.0\.25\d.*group:(\d+)", line)
        if leads and not groups[int(leads[2])] <= {f"{int(leads[1]):02x}"}:
            found.append(f"{line} {groups[int(leads[2])]}")
    return found


PORTS = st.builds(
    lambda endpoints, local, affinity, outside: {
        "endpoints": endpoints, "local": min(local, endpoints), "affinity": affinity, "outside": outside,
    },
    st.integers(0, 9), st.integers(0, 9), st.sampled_from([0, 60, 90]), st.booleans(),
)  # fmt: skip
CHANGES = st.dictionaries(st.sampled_from(SERVICES), st.none() | PORTS, min_size=1)
RESTART = st.sampled_from(["restarted", "restarted without its files"])


@settings(
    max_examples=10,
    deadline=None,
    derandomize=True,
    phases=[Phase.explicit, Phase.generate],
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
@given(st.lists(st.tuples(CHANGES, st.none() | RESTART), min_size=2, max_size=8))
def test_after_any_history_the_switch_is_as_after_a_fresh_start(
    ovs: OpenVSwitch,
    monkeypatch: pytest.MonkeyPatch,
    history: list[tuple[dict[int, dict | None], str | None]],
) -> None:
    """Also while an agent is away, changes happen."""
    monkeypatch.setattr(load_balancer_flows, "LARGEST", 3)  # so that some endpoints need several groups

    async def live(directory: Path) -> None:
        ports: Ports = {}
        agent = Agent(ovs, directory / "0")
        await agent.start()
        await agent.know(ports)
        for index, (changes, event) in enumerate(history, start=1):
            now = {key(service): port(service, **more) if more else None for service, more in changes.items()}
            ports = {name: each for name, each in {**ports, **now}.items() if each is not None}
            if event is None:
                agent.services.apply(now)
                assert not (await agent.programmer.commit()).failures
            else:
                await agent.stop()
                if event != "restarted":
                    directory = directory / str(index)
                agent = Agent(ovs, directory / "0")
                await agent.start()
                assert misled(ovs) == []
                # They are told one after the other, and each is committed.
                for name, each in ports.items():
                    agent.services.apply({name: each})
                    await agent.programmer.commit()
                    assert misled(ovs) == []
                await agent.know(ports)
            assert misled(ovs) == []
        await agent.stop()

        fresh = Agent(ovs, directory / "0")
        fresh.services.apply(ports)
        desired = fresh.programmer._desired
        wanted = [desired.flow(each) for each in list(desired.keys())]
        assert sorted(ovs.ofctl("--no-stats", "dump-flows", ovs.bridge(BRIDGE)).splitlines()) == sorted(
            flow.format() for flow in wanted if flow is not None
        )
        await fresh.programmer.start()
        assert (await fresh.programmer.synchronize()).total == 0
        await fresh.stop()

    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(live(Path(directory)))


DSR = replace(DUAL, proxy=True, proxy_all=True, dsr=True)


def with_everything(service: int, protocol: str, version: int) -> tuple[PortKey, BalancedPort]:
    """A port that needs every kind of flow."""
    base = {4: f"10.{service}.0.", 6: f"fd00:{service}::"}[version]
    virtual, other = ip(f"{base}250"), ip(f"{base}251")
    sources = ip_network({4: "192.0.2.0/24", 6: "2001:db8::/64"}[version])
    endpoints = tuple(
        Endpoint(ip(f"{base}{last}"), 80, local=last < 3, remote=last > 2) for last in range(1, 6)
    )
    frontends = (
        Frontend(FrontendType.CLUSTER_IP, virtual, 80),
        Frontend(FrontendType.LOAD_BALANCER, other, 80, local_only=True),
        Frontend(FrontendType.LOAD_BALANCER, ip(f"{base}252"), 80, direct_return=True, sources=(sources,)),
        Frontend(FrontendType.NODE_PORT, None, 30000 + service),
    )
    key = PortKey("default", f"s{service}", protocol, version)
    return key, BalancedPort(protocol, frontends, endpoints, endpoints[:2], affinity=60)


async def test_a_restart_with_the_same_services_sends_nothing(ovs: OpenVSwitch, tmp_path: Path) -> None:
    kinds = itertools.product(("TCP", "UDP", "SCTP"), (4, 6))
    ports = dict(with_everything(number, *kind) for number, kind in enumerate(kinds, start=1))
    first = Agent(ovs, tmp_path, DSR)
    await first.start()
    assert await first.know(ports) > 0
    await first.stop()
    second = Agent(ovs, tmp_path, DSR)
    assert await second.start() == 0
    assert await second.know(ports) == 0
    await second.stop()


async def test_a_number_is_not_given_on_while_a_former_address_may_lead_to_it(
    ovs: OpenVSwitch, tmp_path: Path
) -> None:
    """Given a Service that lost an address while no agent was there, and then ended."""
    one, two = SERVICES[0], SERVICES[1]
    first = Agent(ovs, tmp_path)
    await first.start()
    await first.know({key(one): port(one, 2, local=1, outside=True)})
    await first.stop()
    second = Agent(ovs, tmp_path)
    await second.start()
    second.services.apply({key(one): port(one, 2)})
    await second.programmer.commit()
    for change in ({key(one): None}, {key(two): port(two, 2)}):
        second.services.apply(change)
        await second.programmer.commit()
        assert misled(ovs) == []
    assert await second.know({key(two): port(two, 2)}) > 0
    await second.stop()


async def test_a_service_that_flows_cannot_express_holds_up_no_other(
    ovs: OpenVSwitch, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    one, two = SERVICES[0], SERVICES[1]
    odd = replace(port(one, 1), affinity=-5)
    agent = Agent(ovs, tmp_path)
    await agent.start()
    await agent.know({key(one): odd, key(two): port(two, 1)})
    assert "Service default/s1: its port '' is not balanced" in caplog.text
    assert not agent.services.groups("default", "s1")
    assert agent.services.groups("default", "s2")
    assert len(agent.programmer.groups_there()) == 1, "nothing is left of it"
    assert [name for name, _ in agent.numbers.items()] == ["service/default/s2//4/cluster"]
    await agent.stop()
