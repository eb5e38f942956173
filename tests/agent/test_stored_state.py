"""An agent of today opens all that an agent of the released version left on its node."""

from __future__ import annotations

import ipaddress
import json
import logging
import shutil
from pathlib import Path

import pytest

from agent.core.cni.ipam import HostLocalIPAM
from agent.core.knowncontroller import KnownController
from agent.core.nodes.knownnode import _read as read_node
from agent.core.policies.disk import PolicyDisk
from agent.core.policies.objects import Kind
from agent.core.policies.stream import Put
from agent.datapath.ovs.ports import Port, pod_interface
from agent.datapath.pipeline.client import ConjunctionIds, GroupNumbers
from agent.datapath.pipeline.cookies import load_round
from agent.datapath.pipeline.priorities import Precedence, RulePriorities
from agent.features.egress.marks import Marks

RECORDED = Path(__file__).parents[1] / "data" / "state-v1" / "node"
LAYOUT = "36496c90e000cd5a"


@pytest.fixture
def run_dir(tmp_path: Path) -> Path:
    """A copy, because readers tidy up."""
    return Path(shutil.copytree(RECORDED / "run", tmp_path / "run"))


@pytest.fixture(autouse=True)
def nothing_is_refused(caplog: pytest.LogCaptureFixture) -> object:
    caplog.set_level(logging.WARNING)
    yield
    assert caplog.messages == []


def test_rules_find_their_conjunction_ids(run_dir: Path) -> None:
    ids = ConjunctionIds(run_dir / "conjunction-ids")
    assert ids.trusted
    assert sorted(number for _, number in ids.items()) == [*range(2, 12)]
    assert ids.get("6dc757f0-bfcf-4738-8142-6fdf64bf1c49/Out/8b006af7ae5f") == 3
    assert ids.get("a new rule") == 12


def test_rules_find_their_priorities(run_dir: Path) -> None:
    priorities = RulePriorities(run_dir / "rule-priorities")
    assert priorities.trusted
    priorities.set("a rule", "AntreaPolicyIngressRule", Precedence(250, 3.5, 1))
    assert (priorities.settle(), priorities.of("a rule")) == (set(), 14649)


def test_services_and_egress_ips_find_their_numbers(run_dir: Path) -> None:
    groups = GroupNumbers(run_dir / "group-numbers")
    assert (groups.trusted, groups.get("service/y/web//4/cluster")) == (True, 7)
    marks = Marks(run_dir / "egress-marks")
    assert (marks.trusted, marks.get("172.31.0.100")) == (True, 1)


def test_flows_keep_their_round_while_the_tables_are_the_same(run_dir: Path) -> None:
    assert load_round(run_dir / "flow-round.json", LAYOUT) == 1
    assert load_round(run_dir / "flow-round.json", "others") == 2


def test_controller_and_node_are_known_without_the_api(run_dir: Path) -> None:
    controller = KnownController(run_dir / "controller.json", "kube-system").load()
    assert controller is not None
    assert controller.addresses == ("172.30.0.1:10349",)
    node = read_node(run_dir / "node.json", "node-2", True)
    assert node is not None
    assert [str(cidr) for cidr in node.pod_cidrs] == ["10.10.2.0/24"]


def test_policies_are_known_without_the_controller(run_dir: Path) -> None:
    disk = PolicyDisk(run_dir / "networkpolicy")
    assert disk.has_state
    events = list(disk.load())
    assert all(isinstance(event, Put) for event in events)
    found = {kind: sum(event.kind is kind for event in events) for kind in Kind}
    files = {path.parent.name for path in (run_dir / "networkpolicy").glob("*/*")}
    assert files == {"network-policies", "applied-to-groups", "address-groups"}
    assert found == {
        Kind.NETWORK_POLICY: 7,
        Kind.APPLIED_TO_GROUP: 7,
        Kind.ADDRESS_GROUP: 6,
        Kind.EGRESS_GROUP: 0,
    }


def test_pods_keep_their_addresses(tmp_path: Path) -> None:
    directory = Path(shutil.copytree(RECORDED / "cni", tmp_path / "cni"))
    ipam = HostLocalIPAM(directory, [ipaddress.ip_network("10.10.2.0/24")])
    ports = json.loads((RECORDED / "external_ids.json").read_text())["Port"]
    pods = [pod_interface(Port(name, "", 1, "", ids)) for name, ids in ports.items()]
    found = [pod for pod in pods if pod is not None]
    assert {f"{pod.namespace}/{pod.pod}" for pod in found} == {
        "x/b",
        "y/a",
        "y/c",
        "z/b",
        "default/late-1-node-2",
    }
    for pod in found:
        assert ipam.addresses(pod.container_id) == pod.ips
        assert pod.pod_uid
    assert ipam.allocate("a new container") == (ipaddress.ip_address("10.10.2.7"),)
