"""Calls that only programs for earlier releases make."""

from __future__ import annotations

import subprocess
import sys
from ipaddress import ip_network
from pathlib import Path

import msgspec
import pytest

from agent import config as agent_config
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.inputs import read_egress
from agent.features.egress.pools import Pools
from agent.features.egress.status import Reporter
from antctl.flows.staged import MarkedFlow
from apis.controlplane.records import Member
from apis.flow.query import FlowSum
from apis.flow.record import Flow
from apis.record import Change
from apiserver.storage.selection import Selection
from apiserver.stores import Stores
from client.informer import Informer
from controller import config as controller_config
from runtime import config
from tests.agent.egress.world import World
from tests.apiserver.watch.test_checker import Thing
from tests.support.release import CHECKOUT

FLOW_0_2_0 = msgspec.structs.astuple(Flow())[: Flow.__struct_fields__.index("destination_domain_name")]

CALL_DEPRECATED_FUNCTIONS = """
import mimetypes, sys
from agent import libraries
from client import aiohttp_light
from runtime import imports

imports.postpone(name="wsgiref")
assert "wsgiref" not in sys.modules
aiohttp_light.load()
assert "aiohttp" in sys.modules and mimetypes.knownfiles
libraries.load()
assert "NDB" in vars(sys.modules["pyroute2"])
"""


def test_deprecated_modules_warn_their_importer_and_leave_libraries_unchanged() -> None:
    command = [sys.executable, "-c", CALL_DEPRECATED_FUNCTIONS]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    for module in ("agent.libraries", "client.aiohttp_light", "runtime.imports"):
        assert f"DeprecationWarning: {module} is deprecated" in done.stderr


@pytest.mark.parametrize("kind", [FlowSum, MarkedFlow])
def test_flow_sum_takes_positional_connections_with_or_without_a_domain_name(kind: type[FlowSum]) -> None:
    assert kind(*FLOW_0_2_0, 3) == kind(connections=3)
    assert kind(*FLOW_0_2_0, "example.com", 3) == kind(destination_domain_name="example.com", connections=3)


def test_marked_flow_takes_positional_marks_with_or_without_a_domain_name() -> None:
    expected = MarkedFlow(connections=3, staged_verdict="Drop", staged_policy="p")
    assert MarkedFlow(*FLOW_0_2_0, 3, "Drop", "p") == expected
    assert MarkedFlow(*FLOW_0_2_0, 3, "Drop", staged_policy="p") == expected
    assert MarkedFlow(*FLOW_0_2_0, 3, staged_verdict="Drop", staged_policy="p") == expected
    assert MarkedFlow(*FLOW_0_2_0, "", 3, "Drop", "p") == expected


def test_egress_reporter_takes_the_old_keyword() -> None:
    with pytest.deprecated_call(match="use sees_majority"):
        Reporter(None, "node-1", Informer("Egress", read_egress), hears_most=lambda: True)


async def test_egress_controller_takes_its_released_arguments(tmp_path: Path) -> None:
    with pytest.deprecated_call():
        from agent.features.egress.controller import EgressController
    world = World()
    await world.begin()
    await world.pool()
    await world.egress("e", {"egressIP": "1.1.1.1", "externalIPPool": "pool"}, node1="pod1")
    controller = EgressController(
        "node1", world.egresses, Pools("node1", world.pools, world.nodes, world.gossip),
        ExceptCIDRs((), world.nodes, world.load_balancers, world.cluster_ips), world.groups["node1"],
        world.interfaces["node1"], world.datapath("node1"), world.boards["node1"], marks=tmp_path / "marks",
    )  # fmt: skip
    await controller.reconcile()
    assert world.leaves()[0] == "1.1.1.1"
    assert "1.1.1.1" in (tmp_path / "marks").read_text()


def test_former_named_tuple_can_be_unpacked_and_indexed() -> None:
    member = Member("node-1", b"pod")
    assert ([*member], member[-1]) == (["node-1", b"pod"], b"pod")


def test_agent_settings_have_the_old_properties() -> None:
    text = "{egress: {exceptCIDRs: [192.0.2.0/24]}, nodePortLocal: {enable: true, portRange: 61000-61001}}"
    settings = agent_config.checked(config.parse(text, agent_config.AgentConfig, "test"), "test")
    with pytest.deprecated_call():
        found = settings.proxy, settings.egress_exceptions, settings.max_egress_ips, settings.node_ports
    assert found == (True, [ip_network("192.0.2.0/24")], 255, range(61000, 61002))


def test_controller_configuration_loads_without_features(tmp_path: Path) -> None:
    (path := tmp_path / "antrea-controller.conf").write_text("featureGates: {Traceflow: false}")
    settings = controller_config.load(str(path))
    assert (settings.gates.enabled("Traceflow"), settings.notes) == (False, ())


async def test_stores_return_whole_sorted_lists() -> None:
    stores = Stores()
    stores.add("groups")
    first, _ = (stores.publish([Change("groups", None, Thing(name, 0, {}, frozenset()))]) for name in "ba")
    with pytest.deprecated_call():
        assert [key[1] for key, _ in stores.sorted_items("groups")] == ["a", "b"]
        assert [version for _, (_, version) in stores.items_at("groups", first, Selection())] == [first]
