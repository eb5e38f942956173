"""Annotations, NetworkAttachmentDefinitions, AntreaNodeConfigs, settings and stored records."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from agent import config
from agent.features.secondarynetwork.attacher import plan
from agent.features.secondarynetwork.networks import (
    RESOURCE_NAME,
    NetworkError,
    Selection,
    parse_selections,
    read_network,
)
from agent.features.secondarynetwork.nodeconfig import UNCONFIGURED, NodeConfig, read_node_config, select
from agent.features.secondarynetwork.pods import Annotations, Pod, network_warnings
from agent.features.secondarynetwork.store import Interface, Store
from apis.antrea.ippools import ALLOWED_NAMESPACES
from runtime.config import ConfigurationError
from tests.support.smalldisk import file_size_limit


def test_both_forms_of_the_annotation() -> None:
    assert parse_selections(" ", "ns") == []
    assert parse_selections("a, other/b@net1", "ns") == [
        Selection("a", "ns"),
        Selection("b", "other", "net1"),
    ]
    assert parse_selections('[{"name": "a", "mac": "AA-00-00-00-00-01"}]', "ns") == [
        Selection("a", "ns", mac="aa:00:00:00:00:01")
    ]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("[{", "truncated"),
        ("[{}]", "`name`"),
        ("a/b/c", "'a/b' is not the name"),
        ("..", "is not the name"),
        ("a@../x", "not an interface name"),
        ("a@x,b@x", "the same interface name"),
        ("a," * 1000, "at most 16"),
        ('[{"name": "a", "mac": "01:00:00:00:00:01"}]', "not a unicast MAC"),
    ],
    ids=lambda text: text[:20],
)
def test_an_invalid_annotation_names_the_cause(text: str, cause: str) -> None:
    with pytest.raises(NetworkError, match=cause):
        parse_selections(text, "ns")


def definition(annotations: dict[str, str], **keys: Any) -> dict[str, Any]:
    text = json.dumps({"type": "antrea", "networkType": "vlan", **keys})
    return {"metadata": {"namespace": "owner", "annotations": annotations}, "spec": {"config": text}}


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"vlan": 4095}, "vlan"),
        ({"mtu": 5}, "mtu must be at least 68"),
        ({"vlan": None}, "vlan"),
        ({"type": "", "plugins": {"type": "antrea"}}, "plugins"),
        ({"networkType": "overlay"}, "overlay"),
        ({"networkType": "sriov"}, "resourceName"),
        ({"ipam": {"type": "whereabouts"}}, "whereabouts"),
        ({"ipam": {"type": "antrea"}}, "at least one"),
        ({"ipam": {"addresses": [{"address": "nowhere"}]}}, "nowhere"),
    ],
)
def test_an_invalid_network_names_the_cause(keys: dict[str, Any], cause: str) -> None:
    with pytest.raises(NetworkError, match=cause):
        read_network(definition({}, **keys), "owner", False)


def test_another_plugins_network_may_have_a_null_list() -> None:
    assert read_network(definition({}, type="macvlan", plugins=None), "owner", False) is None


def test_a_vlan_key_in_upper_case_is_not_ignored() -> None:
    network = read_network(definition({}, VLAN=5), "owner", False)
    assert network is not None
    assert network.vlan == 5


PLUGIN = {"type": "antrea", "networkType": "vlan", "vlan": 5, "ipam": {"ippools": ["a"]}}


@pytest.mark.parametrize(
    ("written", "ignored"),
    [
        ({"cniVersion": "1.0.0", "name": "a", "plugins": [PLUGIN]}, []),
        (PLUGIN | {"ipam": {"IPPools": ["a"]}}, []),
        ({"Plugins": [{"type": "tuning"}, PLUGIN, PLUGIN]}, ["plugins[0] (tuning)", "plugins[2] (antrea)"]),
        ({"mtu": 9000, "plugins": [PLUGIN]}, ["mtu outside plugins"]),
        (PLUGIN | {"vlanId": 6, "plugins": [{"type": "sbr"}]}, ["vlanId", "plugins"]),
        ({"VLAN": 6} | PLUGIN, ["repeated key vlan"]),
        (
            PLUGIN | {"ipam": {"ippools": ["a"], "range": "", "routes": [{"dst": "::/1", "table": 1}] * 2}},
            ["ipam.range", "ipam.routes.table"],
        ),
    ],
)
def test_each_setting_of_a_network_is_used_or_reported(written: Any, ignored: list[str]) -> None:
    network = read_network(definition({}) | {"spec": {"config": json.dumps(written)}}, "owner", False)
    assert network is not None
    assert network.ipam is not None
    assert (network.vlan, network.ipam.ippools, network.ignored) == (5, ["a"], ignored)


@pytest.mark.parametrize(("kind", "setting"), [("sriov", "vlan"), ("vlan", RESOURCE_NAME)])
def test_a_setting_of_the_other_network_type_is_reported(kind: str, setting: str) -> None:
    network = read_network(definition({RESOURCE_NAME: "vf"}, networkType=kind, vlan=5), "owner", False)
    assert network is not None
    assert network.ignored == [f"{setting} with networkType {kind}"]


@pytest.mark.parametrize(
    ("has_ip", "status", "count"), [(True, "", 1), (False, "", 0), (True, '[{"name": "ns/a"}]', 0)]
)
def test_another_plugins_network_is_reported_unless_multus_attaches_it(
    has_ip: bool, status: str, count: int
) -> None:
    pod = Pod("ns", "pod", "uid", Annotations('[{"name": "a", "ips": ["10.0.0.1/8"]}]', status), has_ip)
    assert len(network_warnings(pod, [])) == count


@pytest.mark.parametrize(
    ("names", "own"),
    [(["antrea", "a"], True), (["antrea", "ns/a"], False), (["antrea"], False), ([1], False)],
)
def test_the_agent_tells_its_network_status_from_that_of_multus(names: list[Any], own: bool) -> None:
    annotations = Annotations(status=json.dumps([{"name": name} for name in names]))
    assert Pod("ns", "pod", "uid", annotations).has_own_status is own


def test_networks_are_shared_unless_restricted() -> None:
    plain, restricted = definition({}), definition({ALLOWED_NAMESPACES: "a, b"})
    assert read_network(plain, "c", False)
    assert read_network(plain, "owner", True)
    assert read_network(restricted, "b", True)
    assert read_network(definition({}, type="macvlan"), "c", True) is None
    for network, isolated in ((plain, True), (restricted, False)):
        with pytest.raises(NetworkError, match="Namespace c may not use it"):
            read_network(network, "c", isolated)


def interface(network: str, ifname: str, ready: bool = True) -> Interface:
    return Interface("ns", "pod", "id", "/netns", Selection(network), ifname, ready=ready)


def test_an_edit_keeps_unchanged_interfaces() -> None:
    a, b, partial = interface("a", "eth1"), interface("b", "eth2"), interface("a", "eth1", ready=False)
    assert plan([a, b], [b.selection]) == ([a], {})
    assert plan([a], [a.selection] * 2) == ([], {"eth2": a.selection})
    assert plan([partial], [a.selection]) == ([partial], {"eth1": a.selection})
    named = Selection("c", interface="eth1")
    assert plan([a], [a.selection, named]) == ([a], {"eth2": a.selection, "eth1": named})


def test_the_oldest_matching_node_config_applies() -> None:
    def node_config(name: str, year: int, **labels: str) -> NodeConfig:
        metadata = {"name": name, "creationTimestamp": f"{year}-01-01T00:00:00Z"}
        return read_node_config(
            json.dumps({"metadata": metadata, "spec": {"nodeSelector": {"matchLabels": labels}}}).encode()
        )

    configs = [node_config("b", 2025), node_config("a", 2025), node_config("z", 2024, rack="1")]
    assert select(configs, {}).source == "AntreaNodeConfig a"
    assert select(configs, {"rack": "1"}).source == "AntreaNodeConfig z"
    assert select(configs[2:], {}) == UNCONFIGURED


@pytest.mark.parametrize(
    "bridges", ["{}", "{name: a}", "{bridgeName: a}, {bridgeName: b}", "{bridgeName: 'a b'}"]
)
def test_an_invalid_static_bridge_is_rejected(bridges: str, tmp_path: Path) -> None:
    path = tmp_path / "agent.conf"
    gates = "featureGates: {SecondaryNetwork: true, AntreaIPAM: true}"
    path.write_text(f"{gates}\nsecondaryNetwork: {{ovsBridges: [{bridges}]}}")
    with pytest.raises(ConfigurationError, match="ovsBridges"):
        config.load(str(path))


@pytest.mark.parametrize(
    ("enabled", "bridge"),
    [
        (False, {"name": "a", "physicalInterfaces": [{"name": "eth1"}]}),
        (True, {"bridgeName": "a", "physicalInterfaces": None}),
    ],
)
def test_static_bridges_load_as_dictionaries(enabled: bool, bridge: dict[str, Any], tmp_path: Path) -> None:
    path, gates = tmp_path / "agent.conf", {"SecondaryNetwork": enabled, "AntreaIPAM": enabled}
    path.write_text(json.dumps({"featureGates": gates, "secondaryNetwork": {"ovsBridges": [bridge]}}))
    assert config.load(str(path)).config.secondary_network.ovs_bridges == [bridge]


def test_disabled_features_import_only_their_declarations() -> None:
    script = "import sys, agent.registry, controller.registry; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    packages = ("agent.features.secondarynetwork.", "controller.features.nodeipam.")
    assert {name.rpartition(".")[2] for name in modules if name.startswith(packages)} == {"feature"}


async def test_a_failed_write_leaves_no_file_after_deletion(tmp_path: Path) -> None:
    store, record = Store(tmp_path), interface("a", "eth1")
    (tmp_path / "id@eth1.tmp").write_text("left by an earlier release")
    with pytest.raises(OSError, match="File too large"), file_size_limit(1):
        await store.save(record)
    await store.delete(record)
    assert os.listdir(tmp_path) == []


async def test_damaged_records_do_not_hide_the_others(tmp_path: Path) -> None:
    await Store(tmp_path).save(interface("a", "eth1"))
    for number, data in enumerate((b"", b"{", b"[]", b'{"pod": "\xff"}')):
        (tmp_path / f"{number}.json").write_bytes(data)
    store = Store(tmp_path)
    store.load()
    assert list(store) == [interface("a", "eth1")]
