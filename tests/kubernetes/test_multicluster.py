"""antrea-mc-controller and ``antctl mc`` on a real kube-apiserver, compared with a recording of upstream."""

from __future__ import annotations

import base64
import json
import re
import stat
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import pytest_asyncio
import yaml

from antctl.kube.client import Object, containers
from antctl.kube.merge import merge
from antctl.multicluster import preflight, settings
from antctl.multicluster.deploy import deployment_path
from antctl.multicluster.manifests import CONFIG_FILE, CONFIG_MAP
from apis.multicluster import names
from client import resources
from computation.clusterset.exports import MAX_ENDPOINTS, MAX_PORTS, MAX_SUBSETS
from lab.ports import reserve
from tests.kubernetes import clusterset_contract as contract
from tests.kubernetes.accounts import account
from tests.kubernetes.clusterset import SETTINGS, Site, running_site
from tests.kubernetes.clusterset_contract import EAST, HUB, announce, resource
from tests.support.waiting import eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(900)]
RECORDED = json.loads((contract.DATA / "upstream.json").read_text())

# The intended differences from the recording.
EXTENSIONS = (
    r"\+ \S+ metadata annotations(: None -> {'| )multicluster\.antrea\.io/",
    r"\+ (clusterinfoimports/\S+|serviceimports/\S+|\S+-antreaclusternetworkpolicy) status:",
    # The Multi-Cluster Services API requires these.
    r"\+ serviceimports/\S+ spec (internalTrafficPolicy|ipFamilies|sessionAffinity):",
    r"\+ service(import)?s/\S+ (spec ports 0 appProtocol|metadata labels):",
    # In both implementations, this depends on the order in which the exports arrived.
    r". resourceimports/\S+-endpoints status",
)
# These denials have upstream's code, and a message with a remedy.
REWORDED = ("deletion with members", "Gateway by a user", "announce by a user")


async def matches_recording(site: Site) -> None:
    west = await site.account("west")

    def check() -> None:
        site.send(west, "PATCH", announce("west"))
        found = contract.differences(RECORDED["joined"], contract.snapshot(site))
        assert not "\n".join(each for each in found if not re.match("|".join(EXTENSIONS), each))

    await eventually(check, equals=None, ignoring=AssertionError)


async def realize_policy(site: Site) -> None:
    """Report the replicated policy as realized until east connects. No antrea-controller runs here."""
    path = resources.CLUSTER_POLICIES.path("antrea-mc-isolate", "", "status")

    def connected() -> None:
        policy = site.kube.get(path)
        assert policy
        status = {"phase": "Realized", "observedGeneration": policy["metadata"]["generation"]}
        site.kube.patch(path, {"status": status})
        site.mc(f"get resourceimport east-clusterinfo -n {HUB}")

    await eventually(connected, equals=None, ignoring=AssertionError)
    site.kube.patch(path, {"status": None})  # the recording has none


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("clusterset")) as made:
        made.mc(f"deploy membercluster -n {EAST} --leader-namespace {HUB} --image first --wait 0 {SETTINGS}")
        await made.start("both", EAST)
        await contract.join_east(made)
        await contract.join_west(made, RECORDED["joined"])
        await realize_policy(made)
        yield made


@pytest.fixture(scope="module")
def south(site: Site) -> Path:
    """The join file of a third member. Its tests use the Namespace shop, which has no controller."""
    return site.join_file("south")


@contextmanager
def created(site: Site, *objects: Object) -> Iterator[None]:
    try:
        for obj in objects:
            assert site.send(None, "POST", obj) == "allowed"
        yield
    finally:
        for obj in objects:
            site.send(None, "DELETE", obj)


def config_map(namespace: str, name: str, key: str, text: str) -> Object:
    return account(namespace, name) | {"kind": "ConfigMap", "data": {key: text}}


def failed_join(site: Site, file: Path, flags: str = "") -> str:
    output = site.mc(f"join -f {file} -n shop --wait 0 {flags}", 1)
    for kind in (resources.SECRETS, resources.CLUSTER_SETS):
        assert site.kube.items(kind.path(namespace="shop")) == []
    assert not site.kube.get(resources.MEMBER_CLUSTER_ANNOUNCES.path(names.announce_name("south"), HUB))
    return output


async def test_the_objects_are_those_of_upstream(site: Site) -> None:
    await matches_recording(site)


async def test_the_webhooks_decide_as_upstream_does(site: Site) -> None:
    actual, expected = (
        {case: result[:3] if case in REWORDED else result for case, result in results.items()}
        for results in (await contract.admission_results(site, RECORDED["joined"]), RECORDED["admission"])
    )
    assert actual == expected


async def test_a_member_reports_only_its_own_status(site: Site) -> None:
    west, target = await site.account("west"), resource("ResourceImport", "east-clusterinfo")
    for cluster_id, expected in (("west", "allowed"), ("east", "that another member reported")):
        target["status"] = {"clusterStatuses": [{"clusterID": cluster_id}]}
        assert site.send(west, "PATCH", target, "/status", dryRun="All").endswith(expected)
    target["status"] = {"clusterStatuses": [{"clusterID": "west", "conditions": [{"message": "x" * 20_000}]}]}
    assert "exceeds 16384 bytes" in site.send(west, "PATCH", target, "/status", dryRun="All")
    assert site.send(west, "PATCH", resource("ResourceExport", "east-clusterinfo"), "/status")[:3] == "403"


async def test_the_webhooks_accept_the_largest_export(site: Site) -> None:
    subset = {
        "addresses": [{"ip": f"10.2.0.{n}", "hostname": "a"} for n in range(MAX_ENDPOINTS // MAX_SUBSETS)],
        "ports": [{"name": f"p{n}", "port": n + 1, "protocol": "TCP"} for n in range(MAX_PORTS)],
    }
    spec = {"kind": names.KIND_ENDPOINTS, "endpoints": {"subsets": [subset] * MAX_SUBSETS}}
    assert site.send(None, "POST", resource("ResourceExport", "large", spec=spec), dryRun="All") == "allowed"


async def test_an_agent_changes_only_the_key_and_report_of_its_own_gateway(site: Site) -> None:
    await site.create_admin(account(EAST, "antrea-agent"))
    agents = {}
    for node in ("node-1", "node-2"):
        spec = {"nodeName": node, "serviceAccountName": "antrea-agent", "hostNetwork": True}
        spec["containers"] = [{"name": "agent", "image": "agent"}]
        await site.create(account(EAST, node) | {"kind": "Pod", "spec": spec})
        agents[node] = await site.account("antrea-agent", EAST, pod=node)
    own = {"wireGuard": {"publicKey": "key"}, "metadata": {"annotations": {names.GATEWAY_REPORT: "{}"}}}
    for node, changes, expected in (
        ("node-1", own, "allowed"),
        ("node-2", own, "only its own Gateway"),
        ("node-1", {"gatewayIP": "192.0.2.9"}, "may change only"),
        ("node-1", {"metadata": {"annotations": {names.ELECTED: None}}}, "may change only"),
    ):
        gateway = resource("Gateway", "node-1", EAST, **changes)
        assert expected in site.send(agents[node], "PATCH", gateway, dryRun="All")
    site.kube.delete(resources.PODS.path(namespace=EAST), gracePeriodSeconds="0")


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        ("--clusterid north", 'ClusterID "north" is not permitted'),
        ("--clusterset other", "Unknown ClusterSet ID"),
        ("--leader-namespace default", "is forbidden"),
        ("--leader-apiserver 127.0.0.1:{port}", "connection refused"),
        ("--token-secret-name missing", "shop/missing does not exist"),
        ("", "gateway address 192.0.2.1/32 of cluster east overlaps"),
        ("--skip-checks", "check that antrea-mc-controller runs in shop"),
    ],
)
async def test_a_failed_join_names_the_cause_and_leaves_nothing(
    site: Site, south: Path, flags: str, cause: str
) -> None:
    assert cause in failed_join(site, south, flags.format(port=reserve()))


async def test_join_checks_the_token_and_the_leaders_certificate(
    site: Site, south: Path, tmp_path: Path
) -> None:
    config, secret = yaml.safe_load_all(site.mc(f"get joinconfig --member-token {south.stem} -n {HUB}"))
    for key, value, cause in (
        ("token", b"revoked", "invalid or revoked"),
        ("token", b"a\nb", "malformed"),
        ("ca.crt", b"text", "not a certificate"),
        ("ca.crt", (site.cluster.pki / "front-proxy-ca.crt").read_bytes(), "failed to verify certificate"),
    ):
        changed = merge({}, {"data": {key: base64.b64encode(value).decode()}}, secret)
        (tmp_path / "join").write_text(yaml.safe_dump_all([config, changed]))
        assert cause in failed_join(site, tmp_path / "join")


async def test_join_names_overlapping_service_ranges(site: Site, south: Path) -> None:
    with created(site, config_map("shop", CONFIG_MAP, CONFIG_FILE, "serviceCIDR: 10.97.4.0/24")):
        assert "Service range 10.97.0.0/16 of cluster west overlaps 10.97.4.0/24" in failed_join(site, south)


async def test_join_compares_the_tunnel_type_and_mtu(site: Site, south: Path) -> None:
    def publish(details: str | None) -> None:
        patch = {"metadata": {"annotations": {names.CLUSTER_DETAILS: details}}}
        site.kube.patch(resources.RESOURCE_EXPORTS.path("west-clusterinfo", HUB), patch)

    info = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "AntreaAgentInfo", "metadata": {"name": "node-1"}}
    agent_config = config_map(EAST, "antrea-config", "antrea-agent.conf", "tunnelType: vxlan")
    with created(site, info | {"networkInfo": {"podMTU": 8950}}, agent_config):
        assert "not compared with cluster west: tunnel type, MTU" in failed_join(site, south)
        publish('{"tunnelType": "geneve", "mtu": 1450}')
        output = failed_join(site, south)
        publish(None)
    assert "tunnelType is geneve in cluster west, but vxlan in cluster south" in output
    assert "MTU is 1450 in cluster west, but 8950 in cluster south" in output


async def test_a_token_cannot_join_two_clusters(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preflight, "HEARTBEAT_TIMEOUT", 300)
    assert "another cluster has joined as east" in failed_join(site, site.join_file("east"))


async def test_tokens(site: Site, tmp_path: Path) -> None:
    create, file = f"create membertoken new -n {HUB} --cluster-id", tmp_path / "token"
    assert 'already exists: "east"' in site.mc(f"{create} east", 1)
    assert 'conflicts with the ClusterID "east"' in site.mc(f"{create} east-2", 1)
    assert "cannot be written" in site.mc(f"{create} one -o {tmp_path}", 1)
    assert site.mc(f"delete membertoken new -n {HUB}").count("not found") == 3
    assert site.mc(f"{create} one -o {file}").count('"new" created') == 3
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert yaml.safe_load(file.read_text()) == json.loads(site.mc(f"get membertoken new -n {HUB} -o json"))
    assert "restored" in site.mc(f"{create} two -o {tmp_path}", 1)
    assert "\nclusterID: one\n" in site.mc(f"get joinconfig --member-token new -n {HUB}")
    assert site.mc(f"delete membertoken new -n {HUB}").count("new deleted") == 3
    assert "is kept" in site.mc(f"delete membertoken {names.CONTROLLER} -n {EAST}")


async def test_tables(site: Site) -> None:
    def rows(command: str) -> list[str]:
        return [" ".join(line.split()) for line in site.mc(f"get {command}").splitlines()]

    assert "hub kube-system prod IsLeader True <NONE>" in rows("clustersets -A")
    assert rows("re -A --cluster-id west")[:2] == [
        "CLUSTER-ID NAMESPACE NAME KIND",
        f"west {HUB} west-clusterinfo ClusterInfo",
    ]
    assert rows(f"ri east-clusterinfo -n {HUB}")[1:] == [f"{HUB} east-clusterinfo ClusterInfo"]
    assert rows(f"membertokens -n {EAST}") == ["NAMESPACE NAME", "kube-system east"]
    assert rows("resourceimport") == ["No ResourceImport found in Namespace default"]


async def test_status_names_each_problem(site: Site) -> None:
    export = account("shop", "missing") | {
        "apiVersion": "multicluster.x-k8s.io/v1alpha1",
        "kind": "ServiceExport",
    }
    policy = {"priority": 1, "tier": "absent", "appliedTo": [{"podSelector": {}}]}
    spec = {"kind": names.KIND_POLICY, "name": "broken", "clusterNetworkPolicy": policy}

    def check() -> None:
        output = site.mc("status", 1)
        assert "Gateway node-1: its agent has not reported" in output
        assert "ServiceExport shop/missing: NoService" in output
        assert re.search("Policy broken in east: .*Tier absent", output)
        assert re.search("west +translated +10.97.0.0/16 +not probed", output)

    with created(site, export, resource("ResourceExport", "broken", spec=spec)):
        await eventually(check, equals=None, ignoring=AssertionError)


async def test_destroy_and_leave_keep_the_tokens_of_a_remaining_cluster_set(site: Site) -> None:
    before = site.mc("get membertoken -A")
    assert "still has members (east, west)" in site.mc(f"destroy --clusterset prod -n {HUB}", 1)
    assert 'has the ClusterSet "prod"' in site.mc("leave --clusterset typo", 1)
    assert site.mc("get membertoken -A") == before


async def test_deploy_keeps_the_settings_and_image(site: Site) -> None:
    deploy = "deploy leadercluster -n second --wait 0"
    assert "--image is required" in site.mc(deploy, 1)
    assert "Deployment/antrea-mc-controller created" in site.mc(
        f"{deploy} --image one --set webhook.port=9444"
    )
    output = site.mc(f"{deploy} --set enableStretchedNetworkPolicy=true")
    assert re.findall(r"(\w+)/\S+ (?:created|configured)", output) == ["ConfigMap", "Deployment"]
    (container,) = containers(site.kube.get(deployment_path("second")))
    assert (container["image"], container["ports"][0]["containerPort"]) == ("one", 9444)
    assert settings.read(site.kube, "second")["enableStretchedNetworkPolicy"] is True
    assert "is not a member" in site.mc("deploy membercluster -n second", 1)
    assert "- both\n" in site.mc(f"deploy membercluster -n {EAST} --dry-run")


async def test_leaving_removes_what_upstream_removes_and_a_member_can_join_again(site: Site) -> None:
    def has_left() -> None:
        assert sorted(contract.snapshot(site)) == RECORDED["left"]

    assert 'Secret "east" deleted' in site.mc("leave --clusterset prod")
    await eventually(has_left, equals=None, ignoring=AssertionError)
    assert "Path to cluster west: translated" in site.mc(f"join -f {site.join_file('east')} --wait 5m")
    await realize_policy(site)
    await matches_recording(site)
    for user in (f"{EAST}:{names.CONTROLLER}", f"{HUB}:east"):
        assert [
            each for each in site.cluster.forbidden(f"system:serviceaccount:{user}") if "dryRun" not in each
        ] == []
