"""`antctl lint` finds mistakes with Services, ports and empty fields, and only notes what may be intended."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from antctl.lint.report import report
from antctl.repository import state
from antctl.repository.merge import LAST_APPLIED, with_defaults
from antctl.repository.settings import Settings
from antctl.repository.unknowns import Unknown
from computation.reachability.rules import Net
from tests.antctl.server import Answer, FixedServer, write_kubeconfig
from tests.antctl.test_lint import (
    ALL,
    ANTREA,
    COREDNS,
    DB,
    DNS,
    FROM_WEB,
    KUBE_DNS,
    NODE_CACHE,
    SYSTEM,
    WEB,
    Lint,
    annotated,
    egress,
    ingress,
    items,
    lint,
    tiered,
    to,
)
from tests.support.whatif import manifest, pod, policy

__all__ = ["lint"]

CHECKS = ("service-blocked", "service-port", "cluster-ip", "unknown-port-name", "empty-field")
PORTS = "{name: sql, containerPort: 5432}, {containerPort: 6432}, {name: metrics, containerPort: 9187}"
PODS = pod("web", "app: web", 8080) + pod("db", "app: db").replace("ports: []", f"ports: [{PORTS}]")
TO_DB = f"to: [{{{DB}}}]"
STRANGER = "podSelector: {matchLabels: {role: backup}}"


def service(*ports: str, name: str = "sql", more: str = "selector: {app: db}") -> str:
    return manifest("v1", "Service", name, f"{more}, ports: {items(*ports)}")


def on(*ports: object) -> str:
    return f"ports: {items(*(f'port: {each}' for each in ports))}"


def admit(*ports: object, peer: str = WEB, target: str = DB) -> str:
    return ingress("in", target, f"from: [{{{peer}}}], {on(*ports)}")


def outbound(*rules: str, target: str = WEB) -> str:
    return tiered("out", 1, target, *rules, section="egress")


def cluster_policy(version: int, rule: str, section: str = "egress") -> str:
    kind, tier = ("AdminNetworkPolicy", "") if version == 1 else ("ClusterNetworkPolicy", "tier: Admin, ")
    spec = f"{tier}priority: 1, subject: {{namespaces: {{}}}}, {section}: [{{action: Deny, {rule}}}]"
    return manifest(f"policy.networking.k8s.io/v1alpha{version}", kind, "c", spec, "")


def blocks(*cidrs: str) -> str:
    return f"to: {items(*(f'ipBlock: {{cidr: {each!r}}}' for each in cidrs))}"


SQL, FRONT = service("port: 5432"), service("port: 80, targetPort: 5432")
DB_PODS = f"to: [{{pods: {{namespaceSelector: {{}}, {DB}}}}}]"
DNS_SERVICE = service(
    "port: 53, protocol: UDP", name="kube-dns", more="clusterIP: 10.96.0.10, selector: {k8s-app: kube-dns}"
).replace("shop", "kube-system")
API = service("port: 443", name="kubernetes", more="clusterIPs: [10.0.0.1, 'fd00::1']").replace(
    "shop", "default"
)
BY_CLUSTER_IP = egress(f"{to('10.96.0.10/32')}, {DNS}")

# The manifests, and the beginning of each result of these checks: its level, check, field and message.
CASES = {
    "blocked port": (
        service("port: 5432, targetPort: 6432") + admit(5432),
        "error service-blocked spec.ports[0].targetPort no client can use TCP port 5432 (targetPort 6432): "
        "under K8sNetworkPolicy:shop/in, its Pods admit only TCP 5432: allow the port",
    ),
    "blocked protocol": (service("port: 5432, protocol: UDP") + admit(5432), "error service-blocked"),
    "blocked named port": (service("port: 1, targetPort: sql") + admit(6432), "error service-blocked"),
    "blocked by a catch-all": (
        SQL + tiered("a", 1, DB, f"Allow, {on(6432)}", "Drop"),
        "error service-blocked spec.ports[0].port",
    ),
    "blocked at the only client": (
        SQL + admit(5432) + egress(DNS),
        "error service-blocked spec.ports[0].port no client can use TCP port 5432: egress rules block all "
        "clients that its Pods admit (shop/web)",
    ),
    "one of two ports moved": (
        service("name: a, port: 1, targetPort: 6432", "name: b, port: 2, targetPort: 7432")
        + admit(5432, 6432),
        "error service-blocked spec.ports[1]",
    ),
    "only the metrics port works": (
        service("name: a, port: 5432", "name: b, port: 9187") + admit(9187),
        "error service-blocked spec.ports[0]",
    ),
    "one of two ports unused": (
        service("name: a, port: 5432", "name: b, port: 6432") + admit(5432),
        "note service-blocked spec.ports[1]",
    ),
    "metrics port": (service("port: 9187") + admit(5432), "note service-blocked"),
    "metrics Service": (service("port: 6432", name="db-metrics") + admit(5432), "note service-blocked"),
    "closed Pod": (SQL + ingress("a", ALL), "note service-blocked"),
    "port dropped by name": (SQL + tiered("a", 1, DB, f"Drop, {on(5432)}"), "note service-blocked"),
    "only the backends": (SQL + admit(5432, peer=DB), "note service-blocked"),
    "client that may bring egress rules": (
        SQL + admit(5432, peer=STRANGER) + policy("out", f"policyTypes: [Egress], egress: [{{{DNS}}}]"),
        "note service-blocked",
    ),
    "unknown backends": (
        service("port: 5432", more="selector: {role: backup}") + admit(1, target=STRANGER),
        "note service-blocked",
    ),
    "peers of a headless Service": (
        service("port: 5432", more="clusterIP: None, selector: {app: db}") + admit(5432, peer=DB),
    ),
    "known client": (FRONT + admit(5432),),
    "client without a manifest": (SQL + admit(5432, peer=STRANGER),),
    "client outside": (SQL + admit(5432, peer="ipBlock: {cidr: 192.0.2.0/24}"),),
    "Nodes as clients": (SQL + tiered("a", 1, DB, "Allow, from: [{nodeSelector: {}}]", "Drop"),),
    "one open replica": (
        SQL + pod("db2", "app: db, a: b") + admit(1, target="podSelector: {matchLabels: {a: b}}"),
    ),
    "backend in the host network": (
        SQL + admit(1) + pod("db2", "app: db").replace("spec: {", "spec: {hostNetwork: true, "),
    ),
    "Service's port on ingress": (
        FRONT + admit(80),
        "error service-port spec.ingress[0].ports[0].port TCP 80 is the port of Service shop/sql, but "
        "policies see its targetPort: write 5432",
        "error service-blocked",
    ),
    "Service's port on egress": (
        service("port: 80, targetPort: sql") + egress(f"{TO_DB}, {on(80)}"),
        "error service-port spec.egress[0].ports[0].port",
    ),
    "Service's port in a Drop rule": (FRONT + outbound(f"Drop, {TO_DB}, {on(80)}"), "error service-port"),
    "Service's port in v1alpha1": (
        FRONT + cluster_policy(1, f"{DB_PODS}, ports: [{{portNumber: {{protocol: TCP, port: 80}}}}]"),
        "error service-port spec.egress[0].ports[0].portNumber.port",
    ),
    "Service's port in v1alpha2": (
        FRONT + cluster_policy(2, f"{DB_PODS}, protocols: [{{tcp: {{destinationPort: {{number: 80}}}}}}]"),
        "error service-port spec.egress[0].protocols[0].tcp.destinationPort.number",
    ),
    "port that may be for a block": (
        FRONT + egress(f"to: [{{{DB}}}, {{ipBlock: {{cidr: 192.0.2.0/24}}}}], {on(80)}"),
        "note service-port",
    ),
    "port that may be for any Pod": (
        FRONT + egress(f"to: [{{namespaceSelector: {{}}}}], {on(80)}"),
        "note service-port",
    ),
    "both ports": (FRONT + admit(80, 5432),),
    "target port in another rule": (FRONT + egress(f"{TO_DB}, {on(80)}", on(5432)),),
    "port to anywhere": (FRONT + egress(on(80)),),
    "port that the Pod has too": (service("port: 6432, targetPort: 5432") + egress(f"{TO_DB}, {on(6432)}"),),
    "unknown name": (
        admit("postgres"),
        "error unknown-port-name spec.ingress[0].ports[0].port no selected Pod has a port named postgres: "
        "use metrics or sql, or a number",
    ),
    "client's name on egress": (egress(f"to: [{{{WEB}}}], {on('sql')}"), "error unknown-port-name"),
    "misspelled name for a Namespace": (
        admit("metrcis", target=ALL),
        "error unknown-port-name spec.ingress[0].ports[0].port no selected Pod has a port named metrcis: "
        "did you mean metrics?",
    ),
    "name with another protocol": (admit("sql, protocol: UDP"), "error unknown-port-name"),
    "name for a block": (egress(f"{to('192.0.2.0/24')}, {on('https')}"), "error unknown-port-name"),
    "name in v1alpha1": (
        cluster_policy(1, f"{DB_PODS}, ports: [{{namedPort: http}}]"),
        "error unknown-port-name spec.egress[0].ports[0].namedPort",
    ),
    "name in a Service": (
        service("port: 80, targetPort: http"),
        "error unknown-port-name spec.ports[0].targetPort",
    ),
    "name for future Pods": (admit("http", target=ALL), "note unknown-port-name"),
    "name of a sidecar": (admit("linkerd-admin"), "note unknown-port-name"),
    "name of one Pod": (admit("sql", target=ALL),),
    "name of an unknown Pod": (admit("http", target=STRANGER),),
    "name for both protocols": (admit("sql", "sql, protocol: UDP"),),
    "null port": (
        admit("null"),
        "error empty-field spec.ingress[0].ports[0].port port is empty, so the rule allows all TCP ports",
    ),
    "null entry": (ingress("a", DB, "ports: [null]"), "error empty-field spec.ingress[0].ports[0] an entry"),
    "null ports": (ingress("a", DB, f"{FROM_WEB}, ports: null"), "error empty-field spec.ingress[0].ports "),
    "null rule": (policy("a", "ingress: [null]"), "error empty-field spec.ingress[0] the rule is empty"),
    "null peers": (egress(f"to: null, {DNS}"), "error empty-field spec.egress[0].to "),
    "null port of Antrea": (tiered("a", 1, DB, f"Drop, {on('null')}"), "error empty-field"),
    "no sources": (
        ingress("a", DB, "from: []"),
        "error empty-field spec.ingress[0].from from is empty, so the rule allows all sources",
    ),
    "no destinations": (outbound("Allow, to: []"), "error empty-field spec.egress[0].to "),
    "no destinations for a port": (egress(f"to: [], {DNS}"), "note empty-field"),
    "no ports": (ingress("a", DB, f"{FROM_WEB}, ports: []"), "note empty-field"),
    "no sources to drop": (tiered("a", 1, DB, "Drop, from: []"), "note empty-field"),
    "only a protocol": (ingress("a", DB, "ports: [{protocol: UDP}]"),),
    "explicit allow-all": (ingress("a", DB, ""),),
    "no rules": (policy("a", "ingress: []"),),
    "no destinations beside toServices": (
        SQL + outbound("Allow, to: [], toServices: [{name: sql, namespace: shop}]"),
    ),
    "ClusterIP of DNS": (
        DNS_SERVICE + COREDNS + BY_CLUSTER_IP,
        "error cluster-ip spec.egress[0].to[0].ipBlock.cidr 10.96.0.10/32 is the ClusterIP of Service "
        "kube-system/kube-dns, so it never matches; policies see the endpoint's address: select Pods with "
        "k8s-app=kube-dns in Namespace kube-system",
    ),
    "ClusterIP of the API": (
        API + egress(blocks("fd00::1/128")),
        "error cluster-ip spec.egress[0].to[0].ipBlock.cidr fd00::1/128 is the ClusterIP of Service "
        "default/kubernetes, so it never matches; policies see the endpoint's address: name the addresses",
    ),
    "ClusterIP beside other Pods": (
        DNS_SERVICE + egress(f"to: [{{ipBlock: {{cidr: 10.96.0.10/32}}}}, {{{DB}}}]"),
        "error cluster-ip",
    ),
    "ClusterIP as an exception": (
        API + egress(to("0.0.0.0/0, except: [10.0.0.1/32]")),
        "error cluster-ip spec.egress[0].to[0].ipBlock.except[0]",
    ),
    "ClusterIP in networks": (
        API + cluster_policy(2, "to: [{networks: [10.0.0.1/32]}]"),
        "error cluster-ip spec.egress[0].to[0].networks[0]",
    ),
    "ClusterIP in a group": (
        API + manifest(ANTREA, "Group", "g", "ipBlocks: [{cidr: 10.0.0.1/32}]"),
        "error cluster-ip spec.ipBlocks[0].cidr",
    ),
    "ClusterIP beside its Pods": (
        DNS_SERVICE + egress(f"to: [{{ipBlock: {{cidr: 10.96.0.10/32}}}}, {{{KUBE_DNS}, {SYSTEM}}}]"),
        "note cluster-ip",
    ),
    "ClusterIP beside its endpoint": (API + egress(blocks("10.0.0.1/32", "192.0.2.1/32")), "note cluster-ip"),
    "usual ClusterIP": (egress(blocks("10.43.0.1/32")), "note cluster-ip"),
    "usual address of another cluster": (API + egress(blocks("10.43.0.1/32")),),
    "wide blocks": (API + egress(blocks("10.0.0.0/8", "0.0.0.0/0")),),
    "ClusterIP of NodeLocal DNSCache": (DNS_SERVICE + NODE_CACHE + BY_CLUSTER_IP,),
    "ClusterIP for Nodes": (API + outbound(f"Drop, {blocks('10.0.0.1/32')}", target="nodeSelector: {}"),),
}


def results(output: str) -> list[str]:
    document = json.JSONDecoder().raw_decode(output)[0]
    return [
        f"{level} {each['check']} {each['field']} {each['message']}"
        for level, name in (("error", "findings"), ("note", "notes"))
        for each in document[name]
        if each["check"] in CHECKS
    ]


@pytest.mark.parametrize("name", CASES)
def test_manifests_have_exactly_these_results(lint: Lint, name: str) -> None:
    manifests, *expected = CASES[name]
    status, output = lint(manifests, "-o", "json", workloads=PODS)
    assert status != 1, output
    found = sorted(results(output))
    assert len(found) == len(expected), found
    assert [each[: len(start)] for each, start in zip(found, sorted(expected), strict=True)] == sorted(
        expected
    )


def test_results_have_the_line_of_the_field(lint: Lint) -> None:
    status, output = lint(
        service("port: 5432,\n  targetPort: 6432") + ingress("a", WEB, "ports: [{protocol: TCP,\n  port: }]"),
        workloads=PODS + admit(5432),
    )
    assert status == 2, output
    assert "p.yaml:6: error: Service:shop/sql: no client" in output
    assert "p.yaml:12: error: K8sNetworkPolicy:shop/a: port is empty" in output


def test_annotation_of_a_service_silences_its_checks(lint: Lint) -> None:
    assert lint(annotated(FRONT, "service-blocked") + admit(80), workloads=PODS)[0] == 2
    status, output = lint(annotated(FRONT, "service-blocked, service-port") + admit(80), workloads=PODS)
    assert (status, "silenced: 2" in output) == (0, True), output
    assert "did you mean service-port?" in lint(annotated(FRONT, "service-prot"), workloads=PODS)[1]


@pytest.mark.parametrize(
    ("cidr", "remedy"),
    [
        ("10.0.0.0/16", "select the Service's Pods"),
        ("10.0.3.4/32", "select the Service's Pods"),
        ("10.0.0.1/32", "toServices with default/kubernetes"),
        ("10.0.0.0/8", None),
        ("10.96.0.1/32", None),
    ],
)
def test_block_within_the_service_range_is_a_finding(tmp_path: Path, cidr: str, remedy: str | None) -> None:
    (tmp_path / "p.yaml").write_text(PODS + egress(blocks(cidr)))
    loaded = state.of_files(str(tmp_path))
    loaded.settings = Settings(service_ranges=(Net(4, 10 << 24, (10 << 24) + 0xFFFF),))
    found = [each for each in report(loaded).results if each.check == "cluster-ip"]
    assert [(each.is_note, str(remedy) in each.message) for each in found] == [(False, True)] * bool(remedy)


@pytest.mark.parametrize(("namespace", "is_note"), [("", True), ("shop", True), ("office", False)])
def test_unread_input_may_allow_a_blocked_port(tmp_path: Path, namespace: str, is_note: bool) -> None:
    (tmp_path / "p.yaml").write_text(PODS + SQL + admit(6432))
    loaded = state.of_files(str(tmp_path))
    loaded.unknowns.append(Unknown("chart", "chart is not rendered", namespace=namespace))
    assert [each.is_note for each in report(loaded).results if each.check == "service-blocked"] == [is_note]


def test_cluster_is_checked_with_its_services_and_recorded_manifests(lint: Lint, tmp_path: Path) -> None:
    def stored(text: str, applied: str) -> dict[str, object]:
        document = with_defaults(yaml.safe_load(text))
        document["metadata"]["annotations"] = {LAST_APPLIED: json.dumps(yaml.safe_load(applied))}
        return document

    empty = ingress("a", WEB, on("null"))
    objects = {
        "namespaces": [{"metadata": {"name": "shop"}}],
        "pods": list(yaml.safe_load_all(PODS)),
        "services": list(yaml.safe_load_all(SQL + service("port: 6432", name="pool"))),
        "networkpolicies": [stored(empty, empty), stored(admit(5432), admit("null"))],  # patched afterwards
    }
    paths = []

    def respond(path: str, query: dict[str, str]) -> Answer:
        paths.append(path)
        found = [] if "antrea" in path else objects.get(path.rpartition("/")[2], [])
        return 403 if "featuregates" in path else 200, json.dumps({"metadata": {}, "items": found}).encode()

    with closing(FixedServer(respond)) as server:
        config = str(write_kubeconfig(tmp_path / "config", server.url))
        status, output = lint("", "--kubeconfig", config, "-o", "json")
    assert status == 2, output
    assert [each.split()[:3] for each in results(output)] == [
        ["error", "empty-field", "spec.ingress[0].ports[0].port"],
        ["error", "service-blocked", "spec.ports[0].port"],
    ]
    assert paths.count("/api/v1/namespaces/shop/services") == 1
