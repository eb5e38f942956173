"""An antrea-agent.conf for the agents of a lab: what they take from it, and what is the lab's to decide."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent import config, registry
from controller import config as controller_config
from controller.registry import FEATURES
from lab import agentsettings, gates
from lab.directory import LabDirectory, LabFacts
from lab.errors import LabError
from lab.supervisor import plan
from runtime import yamlwriting

SETTINGS = """
trafficEncapMode: noEncap
antreaProxy: {skipServices: [default/web]}
nodePortLocal: {portRange: 61000-61010}
featureGates: {Multicast: true, Egress: false}
egress: {exceptCIDRs: [192.0.2.0/24], maxEgressIPsPerNode: 2}
"""


def test_agents_take_the_settings_of_a_file(tmp_path: Path) -> None:
    file = tmp_path / "antrea-agent.conf"
    file.write_text(SETTINGS)
    given = agentsettings.read(file)
    directory = LabDirectory("lab", tmp_path)
    facts = LabFacts("lab", "t", proxy_all=True, feature_gates={"Egress": True}, agent_settings=given)
    node = directory.node("node-1")
    file.write_text(yamlwriting.dump(plan.agent_configuration(directory, facts, node)))
    found = config.load(str(file))
    assert found.config.egress.most_ips == 2
    assert [str(network) for network in found.config.egress.exceptions] == ["192.0.2.0/24"]
    assert found.config.node_port_local.ports(found.gates) == range(61000, 61011)
    assert (found.config.antrea_proxy.proxy_all, found.config.antrea_proxy.skip_services) == (
        True,
        ["default/web"],
    )
    assert found.gates.enabled("Egress")
    assert found.config.traffic_encap_mode == "encap"
    own = plan.own_settings(directory, facts, node)
    assert agentsettings.overridden_keys(own, given) == ["trafficEncapMode"]
    assert agentsettings.overridden_keys(own, {"trafficEncapMode": "encap"}) == []


def test_mistakes_are_told_before_anything_is_made(tmp_path: Path) -> None:
    file = tmp_path / "antrea-agent.conf"
    file.write_text("egress: {exceptCIDR: []}")
    with pytest.raises(LabError, match=r"did you mean egress\.exceptCIDRs"):
        agentsettings.read(file)


def test_each_daemon_gets_the_gates_that_it_heeds() -> None:
    agents = {gate for each in registry.FEATURES for gate in each.gates}
    controllers = {gate for each in FEATURES for gate in (*each.gates, *each.admission_gates)}
    facts = LabFacts("lab", "t", feature_gates=dict.fromkeys({*agents, *controllers, "AllBeta"}, True))
    assert gates.of_controller(facts).keys() == {*controllers, "AllBeta"}
    assert gates.of_agents(facts).keys() >= {*agents, "AllBeta"}
    assert "ClusterNetworkPolicy" not in gates.of_agents(facts)


def test_controller_uses_the_settings_of_a_file_except_the_labs_own(tmp_path: Path) -> None:
    file = tmp_path / "antrea-controller.conf"
    file.write_text("apiPort: 9\nleaderElection: {leaseDuration: 15s}\nfeatureGates: {Egress: false}")
    given = agentsettings.read_controller(file)
    directory, facts = LabDirectory("lab", tmp_path), LabFacts("lab", "t", controller_settings=given)
    directory.create(facts)
    found = controller_config.load(plan.controller(directory, directory.facts()).argv[-1], FEATURES)
    assert (found.config.leader_election.lease_seconds, found.config.api_port) == (15, facts.controller_port)
    assert not found.gates.enabled("Egress")
    assert agentsettings.overridden_keys(plan.own_controller_settings(directory, facts), given) == ["apiPort"]


def test_misspelled_controller_key_is_rejected(tmp_path: Path) -> None:
    file = tmp_path / "antrea-controller.conf"
    file.write_text("leaderElection: {leaseDurations: 15s}")
    with pytest.raises(LabError, match=r"did you mean leaderElection\.leaseDuration"):
        agentsettings.read_controller(file)
