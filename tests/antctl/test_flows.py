"""`antctl flows` against a store: sentences, formats, refusals, and the policies that it suggests."""

from __future__ import annotations

import asyncio
import csv
import itertools
import json
import os
import re
from collections.abc import AsyncIterator
from contextlib import aclosing, redirect_stdout
from pathlib import Path
from typing import Any

import pytest
import yaml
from aiohttp import web
from msgspec.structs import replace

from antctl import main
from antctl.flows.printing import Printer
from apis.flow.query import GROUP, HIDDEN, VERSION, FlowQuery
from apis.flow.record import Flow
from apiserver.auth import Decision, RequestInfo, User
from apiserver.request import Context
from client import kubeconfig
from client.flows import follow_flows
from client.rest import RestClient
from runtime.yamlwriting import dump
from tests.aggregator.store.shop import HTTP, NASTY, Served, decided, flow, put, serving

PORTS = [("TCP", 8080), ("TCP", 8081), ("TCP", 5432), ("UDP", 53), ("TCP", 53)]


def thing(kind: str, name: str, spec: dict[str, Any], **labels: str) -> dict[str, Any]:
    metadata = dict(zip(("namespace", "name"), name.split("/"), strict=True), labels=labels)
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}


def pod(name: str, http: int = 8080, **labels: str) -> dict[str, Any]:
    ports = [{"protocol": p, "containerPort": n, **({"name": "http"} if n == http else {})} for p, n in PORTS]
    return thing("Pod", name, {"containers": [{"name": "c", "ports": ports}]}, **labels)


PODS = [
    pod("shop/web-1", app="web", **{"pod-template-hash": "old"}),
    pod("shop/web-2", app="web", **{"pod-template-hash": "new"}),
    pod("shop/canary", 8081, app="web", track="canary"),
    pod("shop/db", app="db"),
    pod("shop/bare"),
    pod("shop/idle", app="idle"),
    pod("office/pc", app="y"),
    pod("office/web", app="web"),
    pod("kube-system/dns-1", **{"k8s-app": "kube-dns"}),
    pod("kube-system/dns-2", **{"k8s-app": "kube-dns"}),
]
CLUSTER = {
    "namespaces": [],
    "nodes": [],
    "pods": PODS,
    "services": [
        thing(
            "Service", "shop/web", {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": "http"}]}
        )
    ],
    "networkpolicies": [],
}


@pytest.fixture
def db_policy(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """A NetworkPolicy that isolates shop/db for ingress."""
    spec = {"podSelector": {"matchLabels": {"app": "db"}}, "policyTypes": ["Ingress"]}
    policy = thing("NetworkPolicy", "shop/db", spec)
    monkeypatch.setitem(CLUSTER, "networkpolicies", [policy])
    return policy


class Antctl:
    def __init__(self, served: Served, capsys: pytest.CaptureFixture[str]) -> None:
        self.store, self.server, self._capsys = served.store, served.server, capsys
        self.server.fallback = self._cluster
        self.told = ""

    async def __call__(self, words: str, status: int = 0) -> str:
        ended = await asyncio.to_thread(main.run, ["antctl", *words.split()])
        printed, self.told = self._capsys.readouterr()
        assert ended == status, self.told
        return re.sub(r"(?m)^\d\d:\d\d:\d\d", "12:00:00", printed)

    async def _cluster(self, ctx: Context) -> web.Response | None:
        native = ctx.info.resource == "networkpolicies" and "/crd.antrea.io/" in ctx.info.path
        if ctx.info.resource not in CLUSTER or native:
            return None
        if ctx.info.namespace == "secret":
            return web.Response(status=403)
        items = [
            o for o in CLUSTER[ctx.info.resource] if ctx.info.namespace in ("", o["metadata"]["namespace"])
        ]
        return web.json_response({"items": items})


@pytest.fixture
async def antctl(tmp_path: Path, capsys: Any, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Antctl]:
    async with serving(tmp_path) as served:
        (tmp_path / "kubeconfig").write_text(
            "{current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}], users: [{name: a, "
            f"user: {{token: t}}}}], clusters: [{{name: a, cluster: {{server: '{served.url}'}}}}]}}"
        )
        monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
        monkeypatch.setenv("COLUMNS", "80")
        yield Antctl(served, capsys)


async def test_sentences(antctl: Antctl, monkeypatch: pytest.MonkeyPatch) -> None:
    long = flow(port=5432, destination_service_port_name="shop/db:sql", **decided("ingress", 1, "shop/db"))
    await put(
        antctl.store,
        long,
        replace(long, octet_total_count=2400),
        flow("office/pc", **decided("egress", 3, "walls", 3, "no-db")),
        flow(to="192.0.2.9", egress_name="out", egress_ip="192.0.2.40", http_vals=HTTP),
    )
    assert len((await antctl("flows --since 10m")).splitlines()) == 3, "one line each in a pipe"
    assert await antctl("flows -n shop --from web --to outside --egress out --top bytes") == (
        "12:00:00 shop/web → 192.0.2.9 TCP/80 via Egress out as 192.0.2.40: allowed, 1 connection, "
        "7 packets, 1.2 kB sent, 300 B back\n"
    )
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert (await antctl("flows")).splitlines() == [
        "12:00:00 shop/web → shop/db TCP/5432 via Service shop/db:",
        "    allowed by K8sNetworkPolicy:shop/db, 2.4 kB sent, 300 B back",
        "12:00:00 office/pc → shop/db TCP/80:",
        "    rejected by AntreaClusterNetworkPolicy:walls rule no-db, 7 packets,",
        "    drop reason: PolicyReject",
        "12:00:00 shop/web → 192.0.2.9 TCP/80 via Egress out as 192.0.2.40: allowed,",
        "    1.2 kB sent, 300 B back, GET www.example.com/ (301)",
    ]
    await antctl("flows --limit 1")
    assert "only the newest" in antctl.told


async def test_what_came_from_the_network_stays_text(antctl: Antctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    huge = json.dumps({"0": {"url": NASTY + "x" * 2**20}})
    await put(antctl.store, flow("shop/" + "w" * 253, http_vals=huge, flow_end_seconds=2**63))
    await put(antctl.store, flow(egress_name=NASTY, http_vals="@SUM(1)"))
    text, lines, table = [await antctl(f"flows {rest}") for rest in ("", "-o json", "-o csv --limit 1")]
    assert (text + lines + table).replace("\n", "").isprintable()
    assert max(map(len, text.splitlines())) <= 80
    assert len(text) < 1000
    first, second = map(json.loads, lines.splitlines())
    assert (first["httpVals"], second["egressName"]) == (huge, NASTY)
    (row,) = csv.DictReader(table.splitlines())
    assert (row["httpVals"], row["octetTotalCount"]) == ("'@SUM(1)", "1200")
    assert row["egressName"].startswith("'=cmd|\"/c calc\"!A1,'x';\\u000d\\u000a\\u001b")


@pytest.mark.usefixtures("db_policy")
async def test_a_networkpolicy_stops_what_is_dropped_at_the_pods_it_isolates(antctl: Antctl) -> None:
    await put(
        antctl.store,
        flow("office/pc", "shop/db", 1, **decided("ingress", 2)),
        flow("office/pc", "shop/idle", 2, **decided("ingress", 2)),
        flow("shop/db", "office/pc", 3, **decided("egress", 2)),
        flow("shop/web-1", "shop/db", 4, **decided("ingress", 1, "shop/db")),
    )
    assert re.findall(r"TCP/(\d)", await antctl("flows --policy db")) == ["1", "4"]
    assert await antctl("--denied flows --policy shop/db --since 1h") == (
        "12:00:00 office/pc → shop/db TCP/1: dropped by ingress isolation (no NetworkPolicy allows it), "
        "7 packets, drop reason: PolicyIsolation\n"
    )
    await put(
        antctl.store, *(flow(port=4 + kind, **decided("ingress", 2, "shop/other", kind)) for kind in (1, 2))
    )
    assert re.findall(r"TCP/(\d)", await antctl("flows --policy db --denied")) == ["1", "5"]


@pytest.mark.usefixtures("db_policy")
async def test_a_networkpolicy_has_stopped_nothing_before_it_was_there_nor_while_staged(
    antctl: Antctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    metadata = CLUSTER["networkpolicies"][0]["metadata"]
    monkeypatch.setitem(metadata, "creationTimestamp", "1970-01-01T00:01:40Z")
    await put(
        antctl.store,
        flow(port=1, flow_end_seconds=99, **decided("ingress", 2, "shop/old")),
        flow(port=2, flow_end_seconds=100, **decided("ingress", 2, "shop/old")),
    )
    assert re.findall(r"TCP/(\d)", await antctl("flows --policy shop/db --denied")) == ["2"]
    assert not antctl.told
    assert re.findall(r"TCP/(\d)", await antctl("flows --policy shop/old --denied")) == ["1", "2"]
    assert "the NetworkPolicy old is gone" in antctl.told
    monkeypatch.setitem(metadata, "annotations", {"policy.antrea.io/enforcement": "audit"})
    assert await antctl("flows --policy shop/db --denied") == ""
    assert "shop/db is staged" in antctl.told


@pytest.mark.usefixtures("db_policy")
async def test_a_kind_tells_policies_of_one_name_apart(antctl: Antctl) -> None:
    named = {1: "shop/db", 2: "shop/db", 3: "db"}
    await put(antctl.store, *(flow(port=kind, **decided("ingress", 2, named[kind], kind)) for kind in named))
    for policy, expected in {
        "db": "123",
        "K8sNetworkPolicy:shop/db": "1",
        "AntreaNetworkPolicy:shop/db": "2",
        "AntreaClusterNetworkPolicy:db": "3",
    }.items():
        assert re.findall(r"TCP/(\d)", await antctl(f"flows --policy {policy}")) == list(expected)


async def test_who_finds_nothing_is_told_how_the_ends_were_read(antctl: Antctl) -> None:
    await put(antctl.store, flow(to="192.0.2.9", egress_name="out", egress_ip="192.0.2.40"))
    assert "shop/web →" in await antctl("flows --from 192.0.2.40")
    for words, said in {
        "--from shop": "shop is taken for a Pod: ",
        "-n shop --from pc": "pc is taken for a Pod in shop",
        "--to service/db": "a Service is service/NAMESPACE/NAME",
    }.items():
        assert await antctl(f"flows {words}") == ""
        assert said in antctl.told


async def test_what_a_silent_node_may_have_dropped_is_not_called_allowed(antctl: Antctl) -> None:
    half = {"flow_type": 2, "flow_end_seconds_from_source_node": 1, "tcp_state": "SYN_SENT"}
    mute = {**half, "reverse_packet_total_count": 0}
    await put(
        antctl.store, flow(**mute), flow(**half), flow(**mute, flow_end_seconds_from_destination_node=1)
    )
    assert re.findall(r"TCP/80: (\w+)", await antctl("flows")) == ["unconfirmed", "allowed", "allowed"]


def test_a_follower_repeats_no_line(capsys: pytest.CaptureFixture[str]) -> None:
    printer, first = Printer("text", sums=False), flow()
    for record in (first, replace(first, flow_end_reason=3), replace(first, octet_total_count=9), flow()):
        printer.write([record])
    assert len(capsys.readouterr().out.splitlines()) == 3


def test_the_end_of_a_connection_does_not_repeat_its_request(capsys: pytest.CaptureFixture[str]) -> None:
    end = flow()
    Printer("text", sums=False).write([replace(end, http_vals='{"0": {"url": "/a"}}'), end])
    (line,) = capsys.readouterr().out.splitlines()
    assert line.endswith("/a")


async def test_an_output_that_is_full_or_has_no_reader_ends_it(antctl: Antctl) -> None:
    with open(os.open("/dev/full", os.O_WRONLY), "w") as full, redirect_stdout(full):  # noqa: ASYNC230
        await antctl("-A flows -o csv -t -1s", 1)
    assert antctl.told == "Error: the output cannot be written: No space left on device\n"
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w") as pipe, redirect_stdout(pipe):  # noqa: ASYNC230
        await antctl("flows -f -t 30s", 1)
    assert not antctl.told


async def test_refusals_say_what_to_do(antctl: Antctl) -> None:
    for words, said in {
        "--since 10": "missing unit",
        "--since 1y": "as 90s, 10m, 2h or 1d",
        "--policy acnp:db": "write one of K8sNetworkPolicy, ",
        "--top size": "one of bytes, packets, connections",
        "--top bytes -f": "cannot be followed",
        "--to a/b/c": "service/NAMESPACE/NAME",
        "--from shop/db:80": "cannot have a port",
        "--port 70000": "not a port from 1 to 65535",
        "--port 1)--": "not a port",
        f"--port {'1,' * 33}": "1 to 32 values",
        "--protocol http": "not a protocol",
        "--exclude kube-system": "NAMESPACE/*",
        "-l a='b": "unable to parse requirement",
        "web": "either as SRC DST:PORT",
        "example.org web:80": "only the destination can be a domain name",
        "-n shop,office": "is no Namespace",
        "--policy shop/": "has no name",
        "--from \udcff": "is not utf-8 text",
        f"--since {'9' * 400}h": "invalid duration",
        "--limit 0": "from 1 to 10000",
        "-o yaml": "text, json, csv",
        "--fqdn": "add --suggest-policy",
        "--suggest-policy": "say --namespace",
        "--suggest-policy -n shop --denied": "all flows of the Namespace",
        "--suggest-policy -n shop": "would stop everything",
    }.items():
        assert await antctl(f"flows {words}", 1) == ""
        assert said in antctl.told
    antctl.server.unregister(GROUP, VERSION, "flows")
    await antctl("flows -f", 1)
    assert antctl.told.startswith("Error: no flow aggregator is installed in this cluster")


async def test_suggested_policies_allow_what_was_seen_and_nothing_else(
    antctl: Antctl, tmp_path: Path
) -> None:
    dns = {"protocol_identifier": 17, "destination_service_port_name": "kube-system/kube-dns:dns"}
    await put(
        antctl.store,
        flow("office/pc", "shop/web-1", 8080, destination_service_port_name="shop/web"),
        flow("shop/web-gone", "shop/db", 5432, source_pod_labels='{"app":"web"}'),
        flow("shop/web-1", "kube-system/dns-1", 53, **dns),
        flow("shop/bare", "shop/db", 8081),
        flow("office/pc", "shop/db", 5432, reverse_packet_delta_count=0),  # one node's half of a denied one
        flow("office/web", "shop/db", 5432, **decided("ingress", 2)),
    )
    (tmp_path / "policies.yaml").write_text(await antctl("flows -n shop --suggest-policy"))
    assert "shop/idle was seen: it will be cut off" in antctl.told
    assert "shop/bare is left out" in antctl.told
    (tmp_path / "pods.yaml").write_text(dump(*PODS))
    answer = await antctl(f"what-if --from {tmp_path}/pods.yaml -f {tmp_path}/policies.yaml -o json", 2)
    closed = {
        (*pair, change["protocol"], change["port"])
        for change in json.loads(answer)["changes"]
        for pair in itertools.product(change["sources"], change["destinations"])
        if change["change"] == "Closes" and not change.get("scope")
    }
    pairs = itertools.permutations(["{namespace}/{name}".format(**each["metadata"]) for each in PODS], 2)
    possible = {(a, b, *port) for a, b in pairs for port in PORTS if "shop/" in a + b}
    webs = ("shop/web-1", "shop/web-2")
    assert possible - closed == {
        *(("office/pc", web, "TCP", 8080) for web in webs),
        ("office/pc", "shop/canary", "TCP", 8081),  # behind the same Service
        *((web, "shop/db", "TCP", 5432) for web in webs),
        *((web, f"kube-system/dns-{n}", "UDP", 53) for web in webs for n in (1, 2)),
    }


async def test_a_suggestion_names_tcp_that_nobody_has_answered(antctl: Antctl) -> None:
    silent = {"reverse_packet_delta_count": 0, "reverse_octet_delta_count": 0}
    await put(
        antctl.store,
        flow("shop/db", "10.96.0.4", 99, **silent),
        flow("shop/db", "192.0.2.9", 514, protocol_identifier=17, **silent),
        flow("shop/db", "192.0.2.9", 443, packet_delta_count=0, **silent),  # not counted
    )
    await antctl("flows -n shop --suggest-policy")
    assert re.findall(r"(\d+) is allowed, though no server seems to listen", antctl.told) == ["99"]


async def test_a_suggestion_names_addresses_and_tells_what_it_leaves_out(antctl: Antctl) -> None:
    await put(
        antctl.store,
        flow("shop/db", "192.0.2.9", 443),
        flow("2001:db8::1", "shop/db", 5432, reverse_packet_delta_count=1, reverse_octet_delta_count=60),
        flow("shop/db", "192.0.2.10", 0, protocol_identifier=1),
        flow("secret/vault", "shop/db"),
    )
    policies = list(yaml.safe_load_all(await antctl("flows -n shop --suggest-policy --audit")))
    assert [p["metadata"]["annotations"] for p in policies] == [{"policy.antrea.io/enforcement": "audit"}] * 2
    assert policies[0]["spec"] == yaml.safe_load("""
        podSelector: {matchLabels: {app: db}}
        policyTypes: [Ingress, Egress]
        ingress: [{from: [{ipBlock: {cidr: "2001:db8::1/128"}}], ports: [{protocol: TCP, port: 5432}]}]
        egress: [{to: [{ipBlock: {cidr: 192.0.2.9/32}}], ports: [{protocol: TCP, port: 443}]}]
    """)
    assert re.findall(r"(\d+) is allowed, though no server seems to listen", antctl.told) == ["5432"]
    for said in ("ICMP was seen", "secret/vault are left out", "may not list pods in secret", "DNS"):
        assert said in antctl.told


def placed(name: str, ip: str) -> dict[str, Any]:
    return {**pod(f"shop/{name}", app=name), "status": {"podIPs": [{"ip": ip}]}}


@pytest.fixture
def service(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The spec of shop/s, which has no selector. Its endpoints are the Pods a and b, and a server."""
    spec = {
        "clusterIP": "10.96.0.5",
        "externalIPs": ["192.0.2.5"],
        "ports": [{"port": 80, "nodePort": 30080}],
    }
    part = thing("EndpointSlice", "shop/s", {}, **{"kubernetes.io/service-name": "s"})
    endpoints = [{"addresses": [ip]} for ip in ("10.0.1.5", "10.0.2.5", "198.51.100.1")]
    nodes = [
        thing("Node", f"/node-{n}", {"podCIDR": f"10.0.{n}.0/24"})
        | {"status": {"addresses": [{"type": "InternalIP", "address": f"172.16.0.{n}"}]}}
        for n in (1, 2)
    ]
    for plural, items in {
        "pods": [placed("a", "10.0.1.5"), placed("b", "10.0.2.5"), placed("client", "10.0.1.6")],
        "services": [thing("Service", "shop/s", spec)],
        "endpointslices": [{**part, "ports": [{"port": 8080}], "endpoints": endpoints}],
        "nodes": nodes,
    }.items():
        monkeypatch.setitem(CLUSTER, plural, items)
    return spec


async def suggested(antctl: Antctl, app: str, direction: str) -> set[str]:
    """Return the peers of one workload, each as PEER:PORT."""

    def text(peer: dict[str, Any]) -> str:
        if "ipBlock" in peer:
            return str(peer["ipBlock"]["cidr"].removesuffix("/32"))
        return "/".join(value for selector in peer.values() for value in selector["matchLabels"].values())

    return {
        f"{text(peer)}:{port['port']}"
        for policy in yaml.safe_load_all(await antctl("flows -n shop --suggest-policy"))
        if policy["spec"]["podSelector"] == {"matchLabels": {"app": app}}
        for rule in policy["spec"].get(direction, ())
        for peer in rule.get("from") or rule["to"]
        for port in rule["ports"]
    }


def via(source: str, address: str, port: int) -> Flow:
    frontend: dict[str, Any] = {"destination_service_ip": address, "destination_service_port": port}
    return flow(source, "shop/a", 8080, destination_service_port_name="shop/s", **frontend)


ENDPOINTS = {"a:8080", "b:8080", "198.51.100.1:8080"}
NODES = {"10.0.1.1", "10.0.2.1", "172.16.0.1", "172.16.0.2"}
CLIENT, VISITOR = "shop/client", "203.0.113.7"
SERVICE_CASES = {
    "ClusterIP": ({}, via(CLIENT, "10.96.0.5", 80), ENDPOINTS, {"client"}),
    "ClusterIP, not balanced": ({}, flow(CLIENT, "10.96.0.5"), {*ENDPOINTS, "10.96.0.5:80"}, {"client"}),
    "headless": ({"clusterIP": "None"}, flow(CLIENT, "shop/a", 8080), ENDPOINTS, {"client"}),
    "no Service": ({}, flow(CLIENT, "shop/a", 8080), {"a:8080"}, set()),
    "external IP": ({}, via(CLIENT, "192.0.2.5", 80), {*ENDPOINTS, "192.0.2.5:80"}, {"client", *NODES}),
    "own NodePort": (
        {},
        via(CLIENT, "172.16.0.1", 30080),
        {*ENDPOINTS, "172.16.0.1:30080"},
        {"client", *NODES},
    ),
    "other NodePort": (
        {},
        flow(CLIENT, "172.16.0.2", 30080),
        {*ENDPOINTS, "172.16.0.2:30080"},
        {"client", *NODES},
    ),
    "not a Node": ({}, flow(CLIENT, VISITOR, 30080), {f"{VISITOR}:30080"}, set()),
    "external client": ({}, via(VISITOR, "172.16.0.1", 30080), set(), {VISITOR, *NODES}),
    "masqueraded client": ({}, flow("10.0.2.1", "shop/a", 8080), set(), NODES),
    "policy Local": ({"externalTrafficPolicy": "Local"}, via(VISITOR, "192.0.2.5", 80), set(), {VISITOR}),
}


@pytest.mark.parametrize(("spec", "seen", "egress", "ingress"), SERVICE_CASES.values(), ids=SERVICE_CASES)
async def test_a_suggestion_covers_the_endpoints_that_were_not_chosen(
    antctl: Antctl,
    service: dict[str, Any],
    spec: dict[str, Any],
    seen: Flow,
    egress: set[str],
    ingress: set[str],
) -> None:
    service.update(spec)
    await put(antctl.store, seen)
    assert await suggested(antctl, "client", "egress") == egress
    assert await suggested(antctl, "b", "ingress") == {f"{peer}:8080" for peer in ingress}


def unseen(antctl: Antctl) -> list[str]:
    return re.findall(r"allowed, but not seen: (.*)\)", antctl.told)


@pytest.mark.usefixtures("service")
async def test_a_suggestion_reports_the_endpoints_and_nodes_that_were_not_seen(antctl: Antctl) -> None:
    await put(antctl.store, flow(CLIENT, "shop/a", 8080), flow(CLIENT, VISITOR))
    await antctl("flows -n shop --suggest-policy")
    assert unseen(antctl) == []
    await put(antctl.store, via(CLIENT, "10.96.0.5", 80))
    await antctl("flows -n shop --suggest-policy")
    assert unseen(antctl) == ["shop/client → 198.51.100.1/32 TCP 8080", "shop/client → shop/b TCP 8080"]
    await put(antctl.store, via(VISITOR, "172.16.0.1", 30080))
    await antctl("flows -n shop --suggest-policy")
    nodes = ", ".join(f"node/node-{n}@{ip}" for n in (1, 2) for ip in (f"10.0.{n}.1", f"172.16.0.{n}"))
    assert f"{nodes} → shop/a TCP 8080" in unseen(antctl)


async def test_a_suggestion_reports_a_stranger_that_no_label_tells_apart(
    antctl: Antctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(CLUSTER, "pods", [*PODS, pod("shop/twin", app="web")])
    await put(antctl.store, flow("shop/web-1"))
    await antctl("flows -n shop --suggest-policy")
    assert unseen(antctl) == ["shop/twin → shop/db TCP 80"]


async def test_a_pod_that_is_gone_gets_the_selector_of_its_deployment(
    antctl: Antctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    spec = {"selector": {"matchLabels": {"unit": "api"}}}
    monkeypatch.setitem(CLUSTER, "deployments", [thing("Deployment", "shop/api", spec)])
    await put(antctl.store, flow("shop/api-7d4b9c8f5-x2x9k", source_pod_labels='{"unit":"api","by":"ann"}'))
    assert await suggested(antctl, "db", "ingress") == {"api:80"}


@pytest.mark.parametrize("enforcement", ["audit", "enforce"])
async def test_flows_that_a_policy_would_drop_are_left_out_also_if_their_pods_are_gone(
    antctl: Antctl, db_policy: dict[str, Any], monkeypatch: pytest.MonkeyPatch, enforcement: str
) -> None:
    db_policy["metadata"]["annotations"] = {"policy.antrea.io/enforcement": enforcement}
    db_policy["spec"]["ingress"] = [{"from": [{"podSelector": {"matchLabels": {"app": "job"}}}]}]
    monkeypatch.setitem(CLUSTER, "stagedpolicies", [db_policy] if enforcement == "audit" else [])
    for app in ("job", "stranger"):
        await put(antctl.store, flow(f"shop/{app}", source_pod_labels=json.dumps({"app": app})))
    assert await suggested(antctl, "db", "ingress") == {"job:80"}
    assert re.search("stranger → shop/db TCP/80 is left out: .*K8sNetworkPolicy:shop/db", antctl.told)
    assert "app: stranger" in await antctl("flows -n shop --suggest-policy --include-would-drop")
    assert "stranger → shop/db TCP/80 is included as requested" in antctl.told


async def test_a_dropped_flow_that_the_rule_for_a_service_admits_is_named(
    antctl: Antctl, db_policy: dict[str, Any]
) -> None:
    db_policy["spec"]["podSelector"] = {"matchLabels": {"track": "canary"}}
    balanced = flow("office/pc", "shop/web-1", 8080, destination_service_port_name="shop/web")
    await put(antctl.store, balanced, flow("office/pc", "shop/canary", 8081))
    await antctl("flows -n shop --suggest-policy")
    assert "shop/canary TCP/8081 is allowed by the rule for another flow" in antctl.told


async def test_earlier_suggestions_that_remain_or_get_staged_again_are_named(
    antctl: Antctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    await put(antctl.store, flow("shop/web-1"))
    earlier = list(yaml.safe_load_all(await antctl("flows -n shop --suggest-policy")))
    earlier[0]["metadata"]["name"] = "suggested-old"
    monkeypatch.setitem(CLUSTER, "networkpolicies", earlier)
    await antctl("flows -n shop --suggest-policy --audit")
    assert "netpol/suggested-old is an earlier suggestion" in antctl.told
    assert "netpol/suggested-default-deny is enforced now" in antctl.told


async def test_domain_names_replace_addresses_in_a_native_policy_that_comes_first(antctl: Antctl) -> None:
    await put(antctl.store, flow("shop/db", "192.0.2.9", 443, destination_domain_name="api.example.com"))
    assert await suggested(antctl, "db", "egress") == {"192.0.2.9:443"}
    assert "add --fqdn" in antctl.told
    printed = await antctl("flows -n shop --suggest-policy --fqdn --audit")
    native, *_ = yaml.safe_load_all(printed)
    assert "192.0.2.9" not in printed
    assert native["metadata"]["annotations"] == {"policy.antrea.io/enforcement": "audit"}
    assert native["spec"]["egress"][0]["to"] == [{"fqdn": "api.example.com"}]
    assert unseen(antctl) == ["shop/db → any address of api.example.com TCP 443"]
    assert "its DNS queries were not seen" in antctl.told


async def test_a_pass_rule_that_would_skip_the_fqdn_rules_is_reported(
    antctl: Antctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "egress": [{"action": "Pass"}]}
    monkeypatch.setitem(CLUSTER, "clusternetworkpolicies", [thing("ClusterNetworkPolicy", "/pass", spec)])
    await put(antctl.store, flow("shop/db", "192.0.2.9", destination_domain_name="api.example.com"))
    await antctl("flows -n shop --suggest-policy --fqdn")
    assert "(api.example.com) TCP/80 has a rule, but a Drop, Reject or Pass rule comes first" in antctl.told


async def test_wildcards_and_other_unusable_names_never_get_into_a_rule(antctl: Antctl) -> None:
    names = [
        "*",
        "*.com",
        "a*.example.com",
        "a.com\n",
        "a_b.example.com",
        "s.shop.svc.cluster.local",
        NASTY,
        "",
    ]
    await put(
        antctl.store,
        *(flow("shop/db", "192.0.2.9", destination_domain_name=name) for name in names),
        flow("shop/db", "192.0.2.9", 53, destination_domain_name="dns.example.com"),
        flow("shop/db", "shop/idle", destination_domain_name="pod.example.com"),
    )
    assert "fqdn" not in await antctl("flows -n shop --suggest-policy --fqdn")
    assert antctl.told.replace("\n", "").isprintable()


class ViewInShop:
    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        return Decision(info.namespace == "shop" and not info.subresource)


async def test_a_team_sees_its_flows_without_other_teams_objects(antctl: Antctl, tmp_path: Path) -> None:
    secrets: dict[str, Any] = {"source_pod_labels": '{"a":"secret"}', "source_node_name": "secret"}
    await put(
        antctl.store,
        flow(
            "bank/secret",
            "shop/db",
            1,
            egress_name="secret",
            **secrets,
            **decided("egress", 1, "bank/secret"),
        ),
        flow("shop/db", "bank/secret", 2, **decided("ingress", 2, "guard", 3, "secret")),
        flow("bank/secret", "bank/other", 3),
    )
    guesses = ("--from bank/s*", "--to bank/secret", "--policy secret", "--egress secret")
    assert all([await antctl(f"flows -n shop {guess}") for guess in guesses])

    antctl.server.authorizer = ViewInShop()
    config = tmp_path / "kubeconfig"
    config.write_text(config.read_text().replace("user: a}", "user: a, namespace: shop}"))
    first, second = (await antctl("flows")).splitlines()
    assert "bank/(hidden) → shop/db TCP/1: allowed by K8sNetworkPolicy:bank/(hidden)" in first
    assert "shop/db → bank/(hidden) TCP/2: dropped by AntreaClusterNetworkPolicy:guard," in second
    for words in ("-o json", "-o csv --top bytes", "--suggest-policy"):
        printed = await antctl(f"flows {words}")
        assert "bank" in printed
        assert "secret" not in printed + antctl.told
    assert not any([await antctl(f"flows {guess}") for guess in guesses])
    assert await suggested(antctl, "db", "ingress") == {"bank:1"}
    assert unseen(antctl) == ["bank/* → shop/db TCP 1"]
    for words in ("-A", "-n bank"):
        await antctl(f"flows {words}", 1)

    async with RestClient(await kubeconfig.load(str(config))) as rest:
        watched = follow_flows(rest, FlowQuery(namespace="shop"), "0", print)
        async with aclosing(watched):
            assert (await anext(watched))[0].source_pod_name == HIDDEN
            await put(antctl.store, flow("bank/secret", "shop/db", 4))
            while (last := (await anext(watched))[-1]).destination_transport_port != 4:
                pass
            assert last.source_pod_name == HIDDEN


@pytest.mark.parametrize("name", ["shop/db", "shop/a|shop/db"])
async def test_node_port_local_flows_are_found_and_stay_allowed(
    antctl: Antctl, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    spec = {"selector": {"app": "db"}, "ports": [{"name": "sql", "port": 5432}]}
    monkeypatch.setitem(CLUSTER, "services", [thing("Service", "shop/db", spec)])
    frontend = {"destination_service_ip": "192.0.2.1", "destination_service_port": 61000}
    await put(
        antctl.store, replace(flow(), source_pod_name="web-1", destination_service_port_name=name, **frontend)
    )
    assert name in await antctl("flows -n shop --to service/shop/db -o json")
    suggested = await antctl("flows -n shop --suggest-policy")
    assert "192.0.2.1/32" in suggested
    assert "port: 61000" in suggested


async def test_filters_by_port_protocol_label_and_workload(antctl: Antctl) -> None:
    web = {"source_pod_labels": '{"app":"web","tier":"front"}'}
    service = {"destination_service_port": 80, "destination_service_port_name": "shop/api:http"}
    await put(
        antctl.store,
        flow("shop/web-7d4b9c8f5-x2x9k", "shop/api-0", 8080, 1, **web, **service),
        flow("shop/web-7d4b9c8f5-b5zzq", "kube-system/dns", 53, 2, protocol_identifier=17, **web),
        flow("shop/web-admin", "shop/db", 53, 3, destination_pod_labels='{"app":"db","myapp":"web"}'),
        flow("office/pc", "fd00::1", 0, 4, protocol_identifier=58),
    )
    for words, expected in {
        "--port 80 --since 1d": "1",
        "--port 8000-9000 --port 53/udp": "12",
        "--protocol UDP,icmp": "24",
        "-l app=web": "12",
        "-l app!=web": "3",
        "-l app -l !tier": "3",
        "--exclude dns": "14",
        "--exclude kube-system/*,icmp,svc/shop/api": "3",
        "--exclude fd00::/64,8080": "23",
        "--from deploy/shop/web": "12",
        "--to shop/db:53": "3",
        "-n shop deploy/web svc/api:80": "1",
        "shop/web kube-system/dns:53/udp": "2",
        "shop/web kube-system/dns:53": "",
        "pod/office/pc fd00::1/icmp": "4",
    }.items():
        assert re.findall(r"(\d) B sent", await antctl(f"flows {words}")) == list(expected), words


async def test_sums_of_connections_and_of_replicas(antctl: Antctl) -> None:
    labels = {"source_pod_labels": '{"app":"web"}'}
    first = flow("shop/web-x2x9k", **labels)
    replica = flow("shop/web-b5zzq", source_transport_port=first.source_transport_port, **labels)
    await put(antctl.store, first, flow("shop/web-x2x9k", **labels), replica)
    assert re.findall(r"(\d) connection", await antctl("flows --sum")) == ["2", "1"]
    ((_, total),) = (await antctl.store.ask(FlowQuery(top="bytes", workloads=True))).rows
    assert (total.connections, total.octet_total_count) == (3, 3600)


async def test_filters_do_not_reveal_hidden_pods(antctl: Antctl) -> None:
    await put(antctl.store, flow("office/pc-0", source_pod_labels='{"app":"pc"}'))
    for key, value, visible in (
        ("labels", "app=pc", 1),
        ("source", "workload/office/pc", 1),
        ("exclude", "office/pc-0", 0),
    ):
        query = FlowQuery(namespace="shop", **{key: value})
        assert len((await antctl.store.ask(query)).rows) == visible
        assert len((await antctl.store.ask(query, redacted=True)).rows) == 1 - visible


async def test_a_filter_that_an_older_aggregator_ignores_is_an_error(
    antctl: Antctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aggregator.store.resource.QUERY_VERSION", 1)
    await antctl("flows --sum")
    await antctl("flows --port 80", 1)
    assert "too old for the filter 'port'" in antctl.told
