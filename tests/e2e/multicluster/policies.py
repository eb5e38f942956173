"""Policies across clusters. Servers are in cluster 1, and clients in cluster 2."""

from __future__ import annotations

import asyncio
import json
import shlex
from collections.abc import Sequence
from dataclasses import replace
from itertools import product
from typing import Any

import yaml

from apis.multicluster.identities import label_hash, normalized_label
from apis.multicluster.stretched import NAMESPACE_NAME
from client.resources import CLUSTER_POLICIES, LABEL_IDENTITIES, NAMESPACES, PODS, POLICIES, SERVICES
from lab import pods
from lab.apply import Document
from lab.inventory import LabPod
from lab.probing import Outcome
from tests.docs.pages import code
from tests.e2e.multicluster.testbed import Bed
from tests.e2e.multicluster.traffic import (
    NODES,
    PORT,
    drain,
    import_as_upstream,
    run_on,
    udp_socket,
    use_one_gateway,
)
from tests.support.waiting import eventually

PAGE = "tasks/multicluster-policies.md"
SCOPE = {"scope": "ClusterSet"}


def peer(**labels: str) -> Document:
    return {"podSelector": {"matchLabels": labels}, **SCOPE}


def in_namespace(bed: Bed) -> Document:
    return {"namespaceSelector": {"matchLabels": {NAMESPACE_NAME: bed.namespace}}}


def rule(action: str, *peers: Document) -> Document:
    return {"action": action, "from": list(peers)}


async def realized(bed: Bed, cluster: int, path: str) -> None:
    async def check() -> bool:
        policy = await bed.get(cluster, path) or {}
        status = policy.get("status", {})
        return (
            status.get("phase") == "Realized"
            and status["observedGeneration"] == policy["metadata"]["generation"]
        )

    await eventually(check, f"{path} to be realized", timeout=90)


async def protect(bed: Bed, *rules: Document) -> None:
    """Apply ingress rules to the servers."""
    named = [each | {"name": f"rule-{index}"} for index, each in enumerate(rules)]
    spec = {"priority": 1, "appliedTo": [in_namespace(bed)], "ingress": named}
    kind = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "ClusterNetworkPolicy"}
    await bed.apply(1, {**kind, "metadata": {"name": bed.namespace}, "spec": spec})
    await realized(bed, 1, CLUSTER_POLICIES.path(bed.namespace))


async def on_each_node(bed: Bed, cluster: int, app: str) -> list[LabPod]:
    return await asyncio.gather(*(bed.pod(cluster, f"{app}-{node}", node, {"app": app}) for node in NODES))


async def expect(
    bed: Bed, clients: Sequence[LabPod], targets: Sequence[LabPod | str], outcome: Outcome
) -> None:
    await asyncio.gather(*(bed.expect(*pair, outcome) for pair in product(clients, targets)))


async def identified(bed: Bed, namespace_labels: dict[str, str], pod_labels: dict[str, str]) -> None:
    """Wait until the labels have an identity, so that a later drop is not that of an unknown source."""
    label = normalized_label({NAMESPACE_NAME: bed.namespace, **namespace_labels}, pod_labels)
    await eventually(lambda: bed.get(1, LABEL_IDENTITIES.path(label_hash(label))), label, timeout=90)


async def antctl(bed: Bed, *arguments: str) -> Any:
    status, output = await bed.run(
        "antctl", "--context", "cluster-2", *arguments, "-n", bed.namespace, "-o", "json"
    )
    assert status == 0, output
    return json.loads(output)


class TestPolicies:
    async def test_rules_select_services_and_pods_of_another_cluster(self, bed: Bed) -> None:
        await use_one_gateway(bed)
        servers, clients = await asyncio.gather(on_each_node(bed, 1, "web"), on_each_node(bed, 2, "client"))
        await bed.export(1, "web")
        service = [await bed.imported(2, "web")]
        await expect(bed, clients, [*service, *servers], Outcome.ALLOWED)

        # An egress rule names the Service by its derived name, or by its own name and the scope.
        for reference in ({"name": "antrea-mc-web"}, {"name": "web", **SCOPE}):
            egress = [{"action": "Drop", "toServices": [reference]}]
            spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "egress": egress}
            kind = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "NetworkPolicy"}
            policy = {**kind, "metadata": {"name": "out"}, "spec": spec}
            await bed.apply(2, policy)
            await realized(bed, 2, POLICIES.path("out", bed.namespace))
            await expect(bed, clients, service, Outcome.TIMEOUT)
        await bed.delete(2, policy)

        # An added rule blocks clients that passed before, with each kind of selector.
        unrelated = rule(
            "Drop", peer(blocked="yes"), {"namespaceSelector": {"matchLabels": {"blocked": "yes"}}, **SCOPE}
        )
        await protect(bed, unrelated)
        await expect(bed, clients, service, Outcome.ALLOWED)
        for selector in (
            peer(app="client"),
            peer(app="client") | in_namespace(bed),
            SCOPE | in_namespace(bed),
        ):
            await protect(bed, unrelated, rule("Drop", selector))
            await expect(bed, clients, service, Outcome.TIMEOUT)

        await protect(bed, rule("Reject", peer(app="client")))
        await expect(bed, clients, [*service, *servers], Outcome.REFUSED)
        await bed.expect(clients[1], servers[1], Outcome.UNREACHABLE, "UDP")

        # Labels change on a Pod, then on its Namespace.
        await protect(bed, unrelated)
        path = PODS.path("client-node-2", bed.namespace)
        await bed.clients[2].patch(path, {"metadata": {"labels": {"blocked": "yes"}}})
        await identified(bed, {}, {"app": "client", "blocked": "yes"})
        await expect(bed, clients[:1], service, Outcome.ALLOWED)
        await expect(bed, clients[1:], service, Outcome.TIMEOUT)
        await bed.clients[2].patch(path, {"metadata": {"labels": {"blocked": None}}})
        await expect(bed, clients, service, Outcome.ALLOWED)
        await bed.clients[2].patch(
            NAMESPACES.path(bed.namespace), {"metadata": {"labels": {"blocked": "yes"}}}
        )
        await identified(bed, {"blocked": "yes"}, {"app": "client"})
        await expect(bed, clients, service, Outcome.TIMEOUT)

    async def test_a_replicated_policy_isolates_namespaces_in_and_between_clusters(self, bed: Bed) -> None:
        homes, mark = [f"{bed.namespace}-{each}" for each in "xyz"], {"isolated": "true"}
        for cluster, home in product((1, 2), homes):
            await bed.apply(cluster, pods.namespace(home, mark))
        places = list(product((1, 2), homes, NODES))
        started = await asyncio.gather(*(bed.pod(c, f"{home}/{node}", node, {}) for c, home, node in places))
        pod_at = dict(zip(places, started, strict=True))
        path = CLUSTER_POLICIES.path("antrea-mc-isolation")

        [text] = code(PAGE, "Replicate a ClusterNetworkPolicy", "yaml")
        for scope in ("Cluster", "ClusterSet"):
            export = yaml.safe_load(text.replace("scope: ClusterSet", f"scope: {scope}"))
            await bed.apply(1, export)
            for cluster in (1, 2):
                await realized(bed, cluster, path)
            await asyncio.gather(
                *(
                    bed.expect(pod_at[a], pod_at[b], Outcome.ALLOWED if a[1] == b[1] else Outcome.TIMEOUT)
                    for a, b in product(places[::2], places[1::2])
                    if (a[0] != b[0]) == (scope == "ClusterSet")
                )
            )
        await bed.delete(1, export)
        await bed.expect(started[0], started[-1])

    async def test_unknown_identities_are_dropped_before_a_later_allow(self, bed: Bed) -> None:
        server, known = await asyncio.gather(bed.pod(1, "web", "node-2"), bed.pod(2, "known"))
        await protect(bed, rule("Reject", peer(app="denied")), rule("Allow"))
        await bed.expect(known, server)
        denied = await bed.pod(2, "denied")
        assert (await bed.probe(denied, server, "UDP")).outcome is not Outcome.ALLOWED
        await bed.expect(denied, server, Outcome.REFUSED)

        # Fragments take a detour through the agent, and must keep their identity.
        receiver, senders = udp_socket(bed, server.netns, PORT), (denied, known)

        async def exchange_fragments() -> set[bytes]:
            for pod in senders:
                udp_socket(bed, pod.netns).sendto(pod.name.encode().ljust(3000), (server.ips[0], PORT))
            return {data.strip() for data in drain(receiver)}

        assert await eventually(exchange_fragments, "a fragmented datagram", timeout=90) == {b"known"}

        await bed.clusterset.stop_leader()
        try:
            new, replica, local = await asyncio.gather(
                bed.pod(2, "new", "node-2"),
                bed.pod(2, "replica", "node-2", {"app": "known"}),
                bed.pod(1, "local"),
            )
            assert (await bed.probe(new, server)).outcome is Outcome.TIMEOUT
            await expect(bed, [known, replica, local], [server], Outcome.ALLOWED)
            await bed.expect(denied, server, Outcome.REFUSED)
            status = (await antctl(bed, "explain", "new", "web@cluster-1:80"))["status"]
            assert status["verdict"] == "Denied"
            assert "label identity is unknown" in status["ingress"]["reason"]
        finally:
            await bed.clusterset.start_leader()
        await bed.expect(new, server)

    async def test_explain_and_traceflow_name_the_other_clusters_rule(self, bed: Bed) -> None:
        _, client, other = await asyncio.gather(
            bed.pod(1, "web", "node-2"), bed.pod(2, "client", "node-2"), bed.pod(2, "other")
        )
        await bed.export(1, "web")
        await bed.apply(1, yaml.safe_load(code(PAGE, "Select Pods of other clusters", "yaml")[0]))
        service = await bed.imported(2, "web")
        await bed.expect(other, service)
        await bed.expect(client, service, Outcome.REFUSED)

        [commands] = code(PAGE, "Find the rule that decides")
        explain, traceflow = (shlex.split(line)[3:] for line in commands.splitlines())
        status = (await antctl(bed, *explain))["status"]
        assert (status["verdict"], status["ingress"]["cluster"]) == ("Denied", "cluster-1")
        assert status["ingress"]["decisive"]["action"] == "Reject"
        assert (await antctl(bed, "explain", "other", "web@cluster-1:80"))["status"]["verdict"] == "Allowed"
        wrong = "--peer-contexts=cluster-1=cluster-2"
        status = (await antctl(bed, "explain", "other", "antrea-mc-web:80", wrong))["status"]
        assert status["verdict"] == "Unknown"
        assert "the context cluster-2 belongs to cluster cluster-2" in status["warnings"][0]

        async def traced_without_detour() -> bool:
            """After late probes, a gateway briefly sends through its neighbor."""
            trace = await antctl(bed, *traceflow, "-t", "120s")
            assert trace["reason"].startswith(
                "In cluster cluster-1: Rejected on Node node-2 by the ingress rule clients"
            )
            return [each["node"] for each in trace["results"]] == ["node-2", "cluster-1/node-2"]

        await eventually(
            traced_without_detour, "a trace from node-2 directly to cluster-1/node-2", timeout=90
        )
        trace = await antctl(bed, "traceflow", "other", "antrea-mc-web:80", "-t", "120s")
        assert trace["reason"] == f"In cluster cluster-1: Delivered to Pod {bed.namespace}/web on Node node-2"

    async def test_identities_survive_source_nat_and_a_missing_one_is_unknown(self, bed: Bed) -> None:
        await use_one_gateway(bed)
        servers, clients, other = await asyncio.gather(
            on_each_node(bed, 1, "web"), on_each_node(bed, 2, "client"), bed.pod(2, "other", "node-2")
        )
        await bed.export(1, "web")
        service = await bed.imported(2, "web")
        # A Node sends tunnel ID 0, as do the Pods of an agent without stretched policies.
        node = replace(other, netns=str(bed.lab(2).node_netns("node-2")))
        await run_on(
            bed.lab(2), "node-2", "ip", "route", "add", *(route := (servers[1].ips[0], "dev", "antrea-gw0"))
        )
        bed.cleanup.push_async_callback(run_on, bed.lab(2), "node-2", "ip", "route", "del", *route)
        neighbor = ("ip", "neigh", "replace", *route, "lladdr", "aa:bb:cc:dd:ee:ff")
        await run_on(bed.lab(2), "node-2", *neighbor)
        bed.cleanup.push_async_callback(run_on, bed.lab(2), "node-2", "ip", "neigh", "del", *route)
        await bed.expect(node, servers[1])
        await protect(bed, rule("Reject", peer(app="client")), rule("Allow"))
        await bed.expect(node, servers[1], Outcome.TIMEOUT)
        await bed.expect(other, service)
        await expect(bed, clients, servers, Outcome.REFUSED)

        await import_as_upstream(bed)
        remote = (await bed.get(1, SERVICES.path("web", bed.namespace)))["spec"]["clusterIP"]
        await expect(bed, [other], [remote, *servers], Outcome.ALLOWED)
        await expect(bed, clients, [remote, *servers], Outcome.REFUSED)
        status = (await antctl(bed, "explain", "client-node-2", f"{remote}:80"))["status"]
        assert status["ingress"]["decisive"]["action"] == "Reject"
        trace = await antctl(bed, "traceflow", "client-node-1", f"{remote}:80", "-t", "120s")
        assert trace["reason"].startswith("In cluster cluster-1: Rejected")
