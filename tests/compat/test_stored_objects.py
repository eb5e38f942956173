"""The current code continues from the Kubernetes objects that 0.2.0 and later releases stored."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from agent import config as agent_config
from antctl.install import existing, plan
from antctl.install.settings import FILES, Settings
from antctl.kube.client import AGENT, CONFIG, CONTROLLER, containers, path_of
from antctl.multicluster import manifests
from apis.antrea import pathmtu
from apis.antrea.egresses import Egress
from apis.antrea.ippools import Allocations, IPPool
from apis.multicluster import details
from apis.multicluster.names import LEADER_NAMESPACE
from client.resources import RESOURCE_IMPORTS
from controller import config as controller_config
from lab import apply, bootstrap
from lab.pods import namespace
from multicluster.config import MultiClusterConfig
from multicluster.leader.role import run_leader
from multicluster.store import decode
from runtime.clock import stamp
from tests.lab.api.process import LabApi
from tests.multicluster.clusters import client_of
from tests.support.release import CHECKOUT
from tests.support.waiting import eventually

RECORDED = CHECKOUT / "tests/data/state-0.2.0"
OBJECTS = [RECORDED / "objects.yaml", CHECKOUT / "tests/data/state-after-0.2.0/objects.yaml"]


def stored(kind: str) -> dict[str, dict]:
    documents = apply.read(OBJECTS)
    return {each["metadata"]["name"]: each for each in documents if each["kind"] == kind}


@pytest.mark.parametrize(("name", "next_free"), [("storage", "10.100.0.11"), ("databases", "10.101.0.12")])
def test_stored_pool_keeps_its_owners_and_allocates_the_next_address(name: str, next_free: str) -> None:
    document = stored("IPPool")[name]
    allocations = Allocations(msgspec.convert(document, IPPool))
    assert msgspec.json.decode(msgspec.json.encode(allocations.status())) == document["status"]
    assert str(allocations.address(allocations.find_free()[0])) == next_free


def test_stored_clusterset_annotations_name_gateways_and_peers() -> None:
    imported = stored("ClusterInfoImport")["cluster-2-clusterinfo"]
    cluster = details.cluster_details(imported["metadata"]["annotations"])
    assert (cluster.pod_cidrs, cluster.gateways[0].gateway_ip) == (("10.11.0.0/16",), "172.22.0.1")
    report = details.gateway_report(stored("Gateway")["node-1"]["metadata"]["annotations"])
    assert [(peer.cluster_id, peer.reachable) for peer in report.peers] == [("cluster-2", True)]


def test_stored_egress_keeps_its_lists_and_the_node_of_each_address() -> None:
    document = stored("Egress")["zones"]
    egress = msgspec.convert(document, Egress)
    assert msgspec.json.decode(msgspec.json.encode(egress.spec)) == document["spec"]
    assert [egress.status.assignment(ip).egress_node for ip in egress.status.allocated_ips] == [
        "node-1",
        "node-2",
    ]


def test_stored_path_mtu_report_opens_whole() -> None:
    text = stored("AntreaAgentInfo")["node-1"]["metadata"]["annotations"][pathmtu.ANNOTATION]
    paths = (pathmtu.NodePath("node-2", 4, 1550),)
    assert msgspec.json.decode(text, type=pathmtu.Report) == pathmtu.Report(
        "v2.7.0+antrea-py.0.2.0", 1550, paths
    )


def test_installer_keeps_stored_settings_and_edits_when_it_upgrades(tmp_path: Path) -> None:
    installed = {path_of(each): each for each in apply.read([RECORDED / "installation.yaml"])}
    installed[AGENT]["spec"]["template"]["spec"]["priorityClassName"] = "edited"
    existing.require_managed(installed)
    image, files = "registry.example/antrea-py:next", installed[CONFIG]["data"]

    upgraded = plan.build(image, Settings(files), installed, flows=False)

    assert upgraded[CONFIG]["data"] == files
    assert upgraded[AGENT]["spec"]["template"]["spec"]["priorityClassName"] == "edited"
    assert containers(upgraded[CONTROLLER])[0]["ports"][0]["containerPort"] == 10449
    for path in installed.keys() - {CONFIG}:  # includes antrea-ovs, which the stored datapath needs
        assert {container["image"] for container in containers(upgraded[path])} == {image}
    for component, name in FILES.items():
        (tmp_path / component).write_text(files[name])
    agent_config.load(str(tmp_path / "agent"))
    controller_config.load(str(tmp_path / "controller"), (), strict=True)


@pytest.fixture
async def client(tmp_path: Path):
    """A client of an API server with the current CRDs."""
    api = LabApi(tmp_path, ["--no-scheduler"])
    api.start()
    try:
        async with client_of(api) as made:
            crds = [
                *apply.read([CHECKOUT / "openapi/crds"]),
                *manifests.crds("leader"),
                *manifests.crds("member"),
            ]
            distinct = {each["metadata"]["name"]: each for each in crds}
            await bootstrap.install(made, [*distinct.values(), namespace(LEADER_NAMESPACE)])
            yield made
    finally:
        api.stop()


@pytest.mark.daemons
async def test_crds_keep_stored_objects_whole_and_leader_derives_the_same_imports(client) -> None:
    applier = apply.Applier(client)
    for number, document in enumerate(apply.read(OBJECTS)):
        metadata = document["metadata"]
        for key in ("uid", "resourceVersion", "ownerReferences"):
            metadata.pop(key, None)
        if document["kind"] == "MemberClusterAnnounce":  # the leader removes a member without a heartbeat
            metadata["annotations"]["touch-ts"] = stamp()
        path, _ = await applier.path(document)
        if document["kind"] == "AntreaAgentInfo":  # each release has recorded one for node-1
            metadata["name"] += f"-{number}"
        kept = decode(await client.create(path, document))
        if kept.get("status") != document.get("status"):
            status = {"status": document["status"]}
            kept = decode(await client.patch(f"{path}/{metadata['name']}/status", status))
        assert kept | {"metadata": None} == document | {"metadata": None}

    async def imports() -> dict[str, dict]:
        items = decode(await client.get(RESOURCE_IMPORTS.path(namespace=LEADER_NAMESPACE)))["items"]
        return {each["metadata"]["name"]: each["spec"] for each in items}

    released = await imports()
    assert len(released) == 7
    for name, spec in released.items():
        if spec["kind"] != "LabelIdentity":  # these hold allocated IDs, which must stay
            await client.delete(RESOURCE_IMPORTS.path(name, LEADER_NAMESPACE))
    config = MultiClusterConfig(enable_stretched_network_policy=True)
    async with asyncio.TaskGroup() as tasks:
        leader = tasks.create_task(run_leader(client, LEADER_NAMESPACE, config))
        await eventually(imports, equals=released)
        leader.cancel()
