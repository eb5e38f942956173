"""An agent acts only for its own node, with tokens that a real kube-apiserver has bound to Pods."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from agent.core.nodes import objects
from agent.features.nodeportlocal.annotation import KEY as NODE_PORT_LOCAL
from agent.features.secondarynetwork.pods import NETWORK_STATUS
from apis.announcements import Announcement
from apis.antrea.traceflows import NAMESPACE_LABEL
from apis.ipsec import SIGNER, USAGE
from apis.multicluster import names
from client.endpoint import Endpoint, bearer, tls_context
from client.errors import ApiError
from client.events import Subject, event
from client.resources import (
    AGENT_INFOS,
    CONFIG_MAPS,
    EGRESSES,
    EXTERNAL_NODES,
    GATEWAYS,
    IP_POOLS,
    NODES,
    PACKET_CAPTURES,
    PODS,
    SIGNING_REQUESTS,
    TRACEFLOWS,
    VALIDATING_WEBHOOKS,
)
from controller.features.nodeidentity.feature import BINDINGS, POLICY
from lab import apply
from lab.bootstrap import IPSEC_ACCESS
from tests.controller.admission import end_to_end
from tests.controller.control_plane import PROJECT, ControlPlane
from tests.docs.reader import Reader
from tests.kubernetes import binaries
from tests.kubernetes.accounts import ALLOWED, attempt, kubernetes_api, namespace
from tests.kubernetes.cluster import Cluster
from tests.support.ippools import ip_pool
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(600)]

DEPLOY = PROJECT / "deploy"
MANIFEST = DEPLOY / "base" / "agent-own-node.yaml"
API = "controlplane.antrea.io/v1beta2"
BUNDLES = "supportbundlecollections"
WATCHED = ("networkpolicies", "appliedtogroups", "addressgroups", "egressgroups", BUNDLES)
AGENT = "system:serviceaccount:kube-system:antrea-agent"
REJECTED = "the agent of Node one may"


@dataclass
class Nodes:
    """The Nodes one and two, and the ExternalNode vm-ns/vm-1."""

    plane: ControlPlane
    cluster: Cluster
    token: str  # of the agent on one
    authority: str  # the controller's

    def controller(self, token: str) -> Endpoint:
        url = f"https://127.0.0.1:{self.plane.controller_port}"
        return Endpoint(url, tls_context(self.authority), "antrea.kube-system.svc", bearer(token))

    async def write(self, method: str, path: str, body: Any = None) -> str:
        """As the agent on one, in a dry run."""
        return await attempt(kubernetes_api(self.cluster, self.token), method, path, body, dryRun="All")


def custom(kind: str, name: str, spec: Any, **metadata: Any) -> dict[str, Any]:
    return {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": kind,
        "metadata": {"name": name, **metadata},
        "spec": spec,
    }


def annotated(key: str, value: str | None = "value") -> dict[str, Any]:
    return {"metadata": {"annotations": {key: value}}}


def trace(name: str, pod: str, created_on: str = "") -> dict[str, Any]:
    spec = {
        "source": {"namespace": "kube-system", "pod": pod},
        "destination": {"ip": "192.0.2.1"},
        "timeout": 300,
    }
    annotations = {"traceflow.antrea.io/created-on": created_on} if created_on else {}
    return custom("Traceflow", name, spec, annotations=annotations)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def nodes(shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Nodes]:
    async with end_to_end.installed(tmp_path_factory.mktemp("plane"), shared_cluster) as plane:
        external = apply.read([DEPLOY / "external-node" / "access.yaml"])
        [role] = (each for each in external if each["kind"] == "ClusterRole")
        for resource, verb in (
            (BUNDLES, "watch"),
            (f"{BUNDLES}/status", "create"),
            ("networkpolicies/status", "create"),
        ):
            role["rules"].append(
                {"apiGroups": ["controlplane.antrea.io"], "resources": [resource], "verbs": [verb]}
            )
        await plane.create(namespace("vm-ns"), *external, *apply.read([MANIFEST, IPSEC_ACCESS]))
        for name in ("one", "two"):
            metadata = {"name": name, "annotations": {"owner": "admin", objects.WIREGUARD_ANNOTATION: "key"}}
            spec = {
                "nodeName": name,
                "serviceAccountName": "antrea-agent",
                "containers": [{"name": "agent", "image": "agent"}],
            }
            await plane.kube.create(NODES.path(), {"metadata": metadata})
            await plane.kube.create(
                PODS.path(namespace="kube-system"), {"metadata": {"name": name}, "spec": spec}
            )
        await end_to_end.start(plane)
        await eventually(
            plane.discovered, "kube-apiserver lists the controller's resources", ignoring=API_ERRORS
        )
        token = await shared_cluster.token("kube-system", "antrea-agent", pod="one")
        published = await eventually(
            lambda: plane.json(CONFIG_MAPS.path("antrea-ca", "kube-system")),
            "the CA is published",
            ignoring=API_ERRORS,
        )
        made = Nodes(plane, shared_cluster, token, published["data"]["ca.crt"])

        async def enforced() -> bool:
            return REJECTED in await made.write("PATCH", NODES.path("two", "", "status"), annotated("a"))

        await eventually(enforced, "kube-apiserver has loaded the policy", ignoring=API_ERRORS)
        yield made


async def act_for(
    endpoint: Endpoint, node: str, watched: tuple[str, ...] = WATCHED, paths: bool = True
) -> list[str]:
    """Make each request of an agent to the controller, and return the outcomes."""
    outcomes = [
        await attempt(endpoint, "GET", f"/apis/{API}/{each}", watch="1", fieldSelector=f"nodeName={node}")
        for each in watched
    ]
    space, _, name = node.rpartition("/")
    for path, kind, body in (
        ("nodestatssummaries", "NodeStatsSummary", {"metadata": {"name": node}}),
        ("networkpolicies/p/status", "NetworkPolicyStatus", {"nodes": [{"nodeName": node}]}),
        (
            f"{BUNDLES}/p/status",
            "SupportBundleCollectionStatus",
            {"nodes": [{"nodeName": name, "nodeNamespace": space}]},
        ),
    ):
        document = {"apiVersion": API, "kind": kind, "metadata": {"name": "p"}, **body}
        outcomes.append(await attempt(endpoint, "POST", f"/apis/{API}/{path}", document))
    if paths:
        outcomes.append(await attempt(endpoint, "GET", "/agentwatch", nodeName=node))
        outcomes.append(await attempt(endpoint, "POST", "/agentreports", b"[]", nodeName=node))
    return outcomes


@pytest.mark.parametrize("direct", [True, False])
async def test_an_agent_reads_and_reports_only_for_its_node(nodes: Nodes, direct: bool) -> None:
    endpoint = nodes.controller(nodes.token) if direct else kubernetes_api(nodes.cluster, nodes.token)
    assert set(await act_for(endpoint, "one", paths=direct)) == {ALLOWED}
    for other in ("two", "vm-ns/vm-1", "vm-ns/one"):
        assert set(await act_for(endpoint, other, paths=direct)) == {
            f'User "{AGENT}" cannot act for node "{other}": its token is bound to Node "one"; '
            "name only that Node"
        }
    latencies = "/apis/stats.antrea.io/v1alpha1/nodelatencystats"
    report = {"apiVersion": "stats.antrea.io/v1alpha1", "kind": "NodeLatencyStats"}
    assert await attempt(endpoint, "POST", latencies, report | {"metadata": {"name": "one"}}) == ALLOWED
    assert "cannot act for" in await attempt(
        endpoint, "POST", latencies, report | {"metadata": {"name": "two"}}
    )


@pytest.mark.parametrize(
    "selector", ["", "nodeName=", "nodeName!=one", "nodeName=one,nodeName=two", "metadata.name=p"]
)
async def test_a_watch_must_select_the_agents_node(nodes: Nodes, selector: str) -> None:
    for path in (BUNDLES, f"watch/{BUNDLES}", f"watch/{BUNDLES}/p"):
        outcome = await attempt(
            nodes.controller(nodes.token), "GET", f"/apis/{API}/{path}", watch="1", fieldSelector=selector
        )
        assert "cannot act for" in outcome


async def test_an_external_node_acts_only_for_its_external_node(nodes: Nodes) -> None:
    token = await nodes.cluster.token("vm-ns", "vm-1")
    assert set(await act_for(nodes.controller(token), "vm-ns/vm-1", (BUNDLES,))) == {ALLOWED}
    for other in ("vm-ns/vm-2", "default/vm-1", "vm-1", "one", ""):
        for outcome in await act_for(nodes.controller(token), other, (BUNDLES,), paths=bool(other)):
            assert "cannot act for" in outcome
    path = EXTERNAL_NODES.path("vm-2", "vm-ns", "status")
    assert "cannot patch" in await attempt(kubernetes_api(nodes.cluster, token), "PATCH", path, {})


async def test_a_token_without_a_node_claim_is_tied_through_its_pod(nodes: Nodes) -> None:
    """A token issued before its Pod is scheduled has the claims that Kubernetes 1.29 issues."""
    spec = {"serviceAccountName": "antrea-agent", "containers": [{"name": "agent", "image": "agent"}]}
    await nodes.plane.kube.create(
        PODS.path(namespace="kube-system"), {"metadata": {"name": "old"}, "spec": spec}
    )
    endpoint = nodes.controller(await nodes.cluster.token("kube-system", "antrea-agent", pod="old"))
    binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "old"}, "target": {"name": "two"}}
    await nodes.plane.kube.create(PODS.path("old", "kube-system", "binding"), binding)
    assert set(await act_for(endpoint, "two")) == {ALLOWED}
    assert all('bound to Node "two"' in each for each in await act_for(endpoint, "one"))


async def test_an_unbound_token_keeps_working_with_a_warning(nodes: Nodes) -> None:
    token = await nodes.cluster.token("kube-system", "antrea-agent")
    assert set(await act_for(nodes.controller(token), "two")) == {ALLOWED}
    await eventually(lambda: "bound to no Pod or Node" in nodes.plane.log("controller"), "it warns")


@pytest.mark.parametrize(
    "key",
    [
        objects.WIREGUARD_ANNOTATION,
        objects.TRANSPORT_ANNOTATION,
        objects.REFUSED_ANNOTATION,
        NODE_PORT_LOCAL,
        NETWORK_STATUS,
    ],
)
async def test_an_agent_annotates_only_its_node_and_its_pods(nodes: Nodes, key: str) -> None:
    kind, space = (PODS, "kube-system") if key in (NODE_PORT_LOCAL, NETWORK_STATUS) else (NODES, "")
    for patch in (annotated(key), annotated(key, None)):
        assert await nodes.write("PATCH", kind.path("one", space, "status"), patch) == ALLOWED
        assert "of another Node" in await nodes.write("PATCH", kind.path("two", space, "status"), patch)


async def test_an_agent_cannot_change_labels_addresses_or_other_annotations(nodes: Nodes) -> None:
    node, pod = NODES.path("one", "", "status"), PODS.path("one", "kube-system", "status")
    for path, patch in (
        (node, {"metadata": {"labels": {"role": "gateway"}}}),
        (node, {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.2"}]}}),
        (node, annotated(objects.EGRESS_LIMIT_ANNOTATION)),
        (node, annotated("owner", None)),
        (pod, {"metadata": {"labels": {"role": "admin"}}}),
        (pod, {"status": {"podIP": "192.0.2.2"}}),
        (pod, annotated("owner")),
    ):
        assert "only the annotations that agents set" in await nodes.write("PATCH", path, patch)


async def test_an_agent_announces_addresses_only_for_its_pods(nodes: Nodes) -> None:
    async def write(pod: str, *added: Any, **fields: Any) -> str:
        path = PODS.path(pod, "kube-system", "status")
        conditions = (await nodes.plane.json(path))["status"].get("conditions", [])
        return await nodes.write("PATCH", path, {"status": {"conditions": [*added, *conditions], **fields}})

    announced = Announcement(("192.0.2.2",)).condition()
    assert await write("one", announced) == ALLOWED
    assert "of another Node" in await write("two", announced)
    assert "may change only" in await write("one", announced, {"type": "example.com/Gate", "status": "True"})
    assert "may change only" in await write("one", announced, phase="Failed")


async def test_an_agent_writes_only_its_own_info_and_events(nodes: Nodes) -> None:
    for name, expected in (("one", ALLOWED), ("two", REJECTED)):
        path = AGENT_INFOS.path(name)
        await eventually(
            lambda path=path: nodes.plane.json(path),
            "the controller has created the info",
            ignoring=API_ERRORS,
        )
        assert expected in await nodes.write("PATCH", path, {"version": "v"})
        assert expected in await nodes.write("PATCH", AGENT_INFOS.path("one"), {"nodeRef": {"name": name}})
        for about, instance in (
            (Subject(EGRESSES.api_version, "Egress", "e", "u"), name),
            (Subject("v1", "Pod", "p", "u", "kube-system"), name),
            (Subject("v1", "Node", name, "u"), "one"),
        ):
            assert expected in await nodes.write(
                "POST", about.path, event(about, "agent", instance, "Do", "Done", "")
            )


async def test_an_agent_assigns_an_egress_only_to_itself(nodes: Nodes) -> None:
    await nodes.plane.create(
        custom("Egress", "e", {"appliedTo": {"podSelector": {}}, "egressIP": "192.0.2.1"})
    )
    for status, expected in (
        ({"egressNode": "one", "conditions": [{"type": "IPAssigned", "status": "True"}]}, ALLOWED),
        ({"egressNode": "", "egressIP": "", "conditions": []}, ALLOWED),
        ({"egressNode": "two"}, REJECTED),
        ({"conditions": [{"type": "IPAllocated", "status": "False"}]}, REJECTED),
    ):
        assert expected in await nodes.write("PATCH", EGRESSES.path("e", "", "status"), {"status": status})


async def test_an_agent_changes_only_its_own_assignments_of_an_egress(nodes: Nodes) -> None:
    a, b, obsolete = "192.0.2.11", "2001:db8::12", "192.0.2.13"
    kube, path = nodes.plane.kube, EGRESSES.path("lists", "", "status")

    def pair(ip: str, node: str) -> dict[str, Any]:
        return {"egressIP": ip, "egressNode": node}

    def status(*pairs: tuple[str, str]) -> dict[str, Any]:
        entries = [pair(ip, node) if node else {"egressIP": ip, "message": "none"} for ip, node in pairs]
        return {"assignments": entries} | next((pair(*each) for each in pairs if each[1]), pair("", ""))

    async def check(*cases: tuple[dict[str, Any], str]) -> None:
        for new, expected in cases:
            assert expected in await nodes.write("PATCH", path, {"status": new}), new

    await nodes.plane.create(custom("Egress", "lists", {"appliedTo": {}, "egressIPs": [a, b]}))
    await check((status((a, ""), (b, "one")), ALLOWED), (status((a, "two"), (b, "one")), REJECTED))
    for stored in (pair(a, "two"), status((obsolete, "three"), (a, "two"))):  # the first is from egressIP
        await kube.patch(path, {"status": stored})
        await check(
            (status((a, "two"), (b, "one")), ALLOWED),
            (status((a, "two"), (b, "")), ALLOWED),
            (status((a, "one"), (b, "one")), ALLOWED),
            (status((a, ""), (b, "")), ALLOWED),
            (status((a, "two"), (b, "two")), REJECTED),
            (status((a, "three"), (b, "one")), REJECTED),
            (status((a, "two"), (b, "one")) | pair(b, "two"), REJECTED),
            (status((a, ""), (b, "")) | pair(a, "two"), REJECTED),
            (status((b, "one"), (a, "two")), "in that order"),
            (status((a, "two"), (b, ""), ("192.0.2.99", "one")), "in that order"),
            (status((a, "two"), (b, "one")) | {"allocatedIPs": [b]}, "allocatedIPs"),
            (status((a, "two"), (b, "one")) | {"cloudRefusedIPs": [a]}, "cloudRefusedIPs"),
        )
    await kube.patch(EGRESSES.path("lists"), {"spec": {"egressIPs": None, "egressIP": a}})
    await check(
        (pair(a, "one") | {"assignments": None}, ALLOWED),
        (pair(a, "one"), ALLOWED),  # as 0.2.0 writes
        (pair("", ""), ALLOWED),
        (pair(a, "two"), REJECTED),
    )

    # The controller's writes pass its own webhook, and both API versions have the new fields.
    pool = {"ipRanges": [{"start": a, "end": a}], "nodeSelector": {}}
    await nodes.plane.create(custom("ExternalIPPool", "tiny", pool))
    spec = {
        "externalIPPools": ["tiny"] * 2,
        "destinations": [{"cidr": "10.0.0.0/8"}],
        "strictEnforcement": True,
    }
    old_version = EGRESSES.path("lists").replace("v1beta1", "v1alpha2")
    await kube.patch(old_version, {"spec": spec | {"egressIP": None}})

    async def allocated() -> Any:
        egress = await nodes.plane.json(old_version)
        return egress["spec"], egress["status"].get("allocatedIPs")

    await eventually(
        allocated, "one IP is allocated", equals=(spec | {"appliedTo": {}, "egressIPs": [a, ""]}, [a])
    )
    await check((status((a, "one")), ALLOWED), (status((a, "one")) | {"allocatedIPs": None}, "allocatedIPs"))


async def test_an_agent_adds_only_its_own_traceflow_results(nodes: Nodes) -> None:
    path = TRACEFLOWS.path("running", "", "status")
    await nodes.plane.create(trace("running", "two"))

    async def started() -> bool:
        return bool((await nodes.plane.json(path)).get("status", {}).get("phase") == "Running")

    await eventually(started, "the Traceflow runs", ignoring=API_ERRORS)
    own, other = (
        {"node": name, "observations": [{"component": "SpoofGuard", "action": "Forwarded"}]}
        for name in ("one", "two")
    )
    await nodes.plane.kube.patch(path, {"status": {"results": [other]}})
    for status, expected in (
        ({"results": [other, own]}, ALLOWED),
        ({"phase": "Failed", "reason": "Node: one, error: no route", "dataplaneTag": None}, ALLOWED),
        ({"results": [own]}, REJECTED),
        ({"results": [other, other]}, REJECTED),
        ({"results": [{**other, "observations": [{"action": "Dropped"}]}]}, REJECTED),
        ({"phase": "Failed", "reason": "Node: two, error: no route"}, REJECTED),
        ({"phase": "Succeeded"}, REJECTED),
        ({"dataplaneTag": 63}, REJECTED),
    ):
        assert expected in await nodes.write("PATCH", path, {"status": status}), status
    assert REJECTED in await nodes.write("DELETE", TRACEFLOWS.path("running"))


async def test_an_agent_traces_only_its_own_pods(nodes: Nodes) -> None:
    live = custom(
        "Traceflow", "t", {"liveTraffic": True, "destination": {"namespace": "kube-system", "pod": "two"}}
    )
    for document, expected in (
        (trace("t", "one", "one"), ALLOWED),
        (trace("t", "one"), ALLOWED),
        (trace("t", "one", "two"), REJECTED),
        (trace("t", "one") | {"metadata": {"name": "t", "labels": {NAMESPACE_LABEL: "shop"}}}, REJECTED),
    ):
        assert expected in await nodes.write("POST", TRACEFLOWS.path(), document)
    for document in (trace("t", "two", "one"), live):
        with pytest.raises(ApiError, match="cannot trace Pod kube-system/two"):
            await nodes.write("POST", TRACEFLOWS.path(), document)
    for creator, expected in (("one", ALLOWED), ("two", REJECTED), ("", REJECTED)):
        await nodes.plane.create(trace(f"of{creator}", "one", creator))
        assert expected in await nodes.write("DELETE", TRACEFLOWS.path(f"of{creator}"))


async def test_an_agent_requests_only_ipsec_certificates(nodes: Nodes) -> None:
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=one"))
    pem = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(
        serialization.Encoding.PEM
    )
    for signer, expected in ((SIGNER, ALLOWED), ("kubernetes.io/kubelet-serving", REJECTED)):
        spec = {"request": base64.b64encode(pem).decode(), "signerName": signer, "usages": [USAGE]}
        assert expected in await nodes.write(
            "POST", SIGNING_REQUESTS.path(), {"metadata": {"name": "r"}, "spec": spec}
        )


async def test_an_agent_reports_only_on_the_captures_of_its_pods(nodes: Nodes) -> None:
    def path(name: str) -> str:
        return PACKET_CAPTURES.path(name, "", "status")

    for name in ("one", "two"):
        source = {"pod": {"namespace": "kube-system", "name": name}}
        capture = custom(
            "PacketCapture", name, {"source": source, "captureConfig": {"firstN": {"number": 1}}}
        )
        await nodes.plane.kube.create(
            PACKET_CAPTURES.path(), capture | {"apiVersion": PACKET_CAPTURES.api_version}
        )
    claim = {"status": {"nodeName": "one"}}
    assert await nodes.write("PATCH", path("one"), claim) == ALLOWED
    assert REJECTED in await nodes.write("PATCH", path("one"), {"status": {"nodeName": "two"}})
    with pytest.raises(ApiError, match="which is not on that Node"):
        await nodes.write("PATCH", path("two"), claim)
    await nodes.plane.kube.patch(path("two"), {"status": {"nodeName": "two"}})
    for change in claim, {"status": {"numberCaptured": 1}}:
        assert REJECTED in await nodes.write("PATCH", path("two"), change)


async def test_an_agent_changes_only_its_own_pool_allocations(nodes: Nodes) -> None:
    def status(*owners: str) -> dict[str, Any]:
        entries = [
            {"ipAddress": f"10.9.0.{n}", "owner": {"pod": {"name": "a", "nodeName": node}}}
            for n, node in enumerate(owners)
        ]
        return {"status": {"ipAddresses": entries}}

    # This controller has AntreaIPAM off, so its webhook would reject the pool.
    kube, path = nodes.plane.kube, IP_POOLS.path("pool", "", "status")
    without_webhook = {"webhooks": [{"name": "ippoolvalidator.antrea.io", "$patch": "delete"}]}
    webhooks = VALIDATING_WEBHOOKS.path("crdvalidator.antrea.io")
    await kube.patch(webhooks, without_webhook, "application/strategic-merge-patch+json")
    pool = ip_pool("pool", "10.9.0.1", 9, "10.9.255.254/16")
    await eventually(lambda: kube.create(IP_POOLS.path(), pool), "the pool is created", ignoring=API_ERRORS)
    await kube.patch(path, status("two", "one"))
    for owners in (["two"], ["two", "one", "one"]):
        assert await nodes.write("PATCH", path, status(*owners)) == ALLOWED
    for owners in ([], ["one", "one"], ["two", "one", "two"]):
        assert REJECTED in await nodes.write("PATCH", path, status(*owners))
    await kube.delete(IP_POOLS.path("pool"))


async def test_an_agent_reports_only_on_its_own_gateway(nodes: Nodes) -> None:
    nodes.cluster.kubectl("apply", "-k", str(PROJECT / "openapi/multicluster/member"))
    nodes.cluster.kubectl(
        "wait", "--for=condition=Established", "--timeout=2m", "crd/gateways.multicluster.crd.antrea.io"
    )
    kind = {"apiVersion": "multicluster.crd.antrea.io/v1alpha1", "kind": "Gateway"}
    for name in ("one", "two"):
        fields = {"metadata": {"name": name}, "gatewayIP": "192.0.2.1", "internalIP": "192.0.2.1"}
        await nodes.plane.kube.create(GATEWAYS.path(namespace="kube-system"), kind | fields)
    own, other = (GATEWAYS.path(name, "kube-system") for name in ("one", "two"))
    for patch in (annotated(names.GATEWAY_REPORT), {"wireGuard": {"publicKey": "key"}}):
        assert await nodes.write("PATCH", own, patch) == ALLOWED
        assert REJECTED in await nodes.write("PATCH", other, patch)
    for patch in (annotated(names.ELECTED), {"gatewayIP": "192.0.2.2"}, {"serviceCIDR": "10.0.0.0/8"}):
        assert REJECTED in await nodes.write("PATCH", own, patch)


async def test_the_controller_warns_and_works_without_the_policy(nodes: Nodes, tmp_path: Path) -> None:
    """This is the last test, because it removes the binding."""
    warning = "Agents can write other nodes' objects"
    Reader(tmp_path, nodes.cluster.kubeconfig, [binaries.require("kubectl").parent]).follow(
        "operations/node-identity.md"
    )
    assert warning not in nodes.plane.log("controller")
    await end_to_end.stop(nodes.plane)
    for name, expected in (("one", ALLOWED), ("two", REJECTED)):  # the policy needs no controller
        assert expected in await nodes.write(
            "PATCH", NODES.path(name, "", "status"), annotated(objects.WIREGUARD_ANNOTATION)
        )
    await nodes.plane.kube.delete(BINDINGS.path(POLICY))
    await nodes.plane.start_controller()
    await eventually(lambda: warning in nodes.plane.log("controller"), "it warns")
    assert set(await act_for(nodes.controller(nodes.token), "one")) == {ALLOWED}
