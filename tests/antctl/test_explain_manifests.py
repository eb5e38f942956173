"""`antctl explain --from` answers from manifests, and says what they do not tell."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from antctl import main
from apis.kubernetes.enforcement import ANNOTATION
from tests.support.whatif import antrea_policy, deployment, manifest, pod, policy

Explain = Callable[..., str]

ANTREA = "crd.antrea.io/v1beta1"


def service(name: str, spec: str) -> str:
    return manifest("v1", "Service", name, spec)


def drop(section: str, rule: str) -> str:
    return antrea_policy("p", f"{section}: [{{action: Drop, {rule}}}]")


WORKLOADS = [
    deployment("web", "role: any", 80, replicas=2),
    deployment("db", "role: any", 5432)
    .replace("Deployment", "StatefulSet")
    .replace("5432", "5432, name: sql"),
    deployment("agent", "").replace("containers", "hostNetwork: true, containers"),
    pod("guest", "app: guest"),
    service("sql", "clusterIP: 10.96.0.9, selector: {app: db}, ports: [{name: q, port: 1, targetPort: sql}]"),
    service("headless", "clusterIP: None, selector: {app: db}, ports: [{port: 1, targetPort: sql}]"),
    service("public", "externalTrafficPolicy: Local, selector: {app: db}, ports: [{port: 5432}]"),
    service("both", "selector: {role: any}, ports: [{port: 80}]"),
    service("operated", "selector: {app: none}, ports: [{port: 80}]"),
    service("alias", "type: ExternalName, externalName: sql.shop.svc.cluster.local"),
    service("loop", "type: ExternalName, externalName: loop.shop.svc"),
    service("quoted", "ports: [{port: 80, targetPort: '80'}]"),
    service("misnamed", "selector: {app: db}, ports: [{port: 1, targetPort: http}]"),
    service("undeclared", "selector: {app: guest}, ports: [{port: 1, targetPort: 81}]"),
    manifest("crd.antrea.io/v1alpha1", "ExternalNode", "vm", "interfaces: [{name: e, ips: [192.0.2.9]}]"),
    manifest("v1", "Node", "node-1", "", "")
    + "status: {addresses: [{type: InternalIP, address: 172.16.0.1}]}",
]
DB = policy(
    "db",
    """podSelector: {matchLabels: {app: db}}, ingress: [
    {ports: [{port: 9187}]},
    {from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: sql}]}]""",
)
BLOCK = policy("p", "ingress: [{from: [{ipBlock: {cidr: 192.0.2.0/24}}, {ipBlock: {cidr: 'fd00::/64'}}]}]")
FROM_NODES = drop("ingress", "from: [{nodeSelector: {}}]")
TO_SERVICE = drop("egress", "toServices: [{name: sql, namespace: shop}]")
ON_NODES = manifest(
    ANTREA,
    "ClusterNetworkPolicy",
    "p",
    "priority: 1, appliedTo: [{nodeSelector: {}}], ingress: [{action: Drop}]",
)
ON_MACHINES = drop("ingress", "from: [{podSelector: {}}]").replace("podSelector", "externalEntitySelector", 1)


@pytest.fixture
def explain(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Explain:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", os.devnull)

    def run(words: str, policies: str = DB, status: int = 0) -> str:
        Path("my apps.yaml").write_text("".join(WORKLOADS))
        Path("policy.yaml").write_text(policies)
        paths = "--from", "my apps.yaml", "--from", "policy.yaml"
        code = main.run(["antctl", "explain", "-n", "shop", *paths, *words.split()])
        out, err = capsys.readouterr()
        assert code == status, err
        return out + err

    return run


VERDICTS = [
    ("web db:5432", DB, "Allowed"),
    ("web sts/shop/db:sql", DB, "Allowed"),
    ("pod/web-1 db-0:5432/udp", DB, "Denied"),
    ("guest db/icmp", DB, "Denied"),
    ("guest db", DB, "Unknown"),
    ("db db:1", DB, "Allowed"),
    ("web web:80", policy("p", ""), "Denied"),
    ("web sql", DB, "Allowed"),
    ("guest 10.96.0.9:1", DB, "Denied"),
    ("web alias:q", DB, "Allowed"),
    ("web headless:1", DB, "Denied"),
    ("db sql:1", DB, "Allowed"),
    ("guest both:80", DB, "Unknown"),
    ("guest operated:80", DB, "Unknown"),
    ("web sql:1", TO_SERVICE, "Denied"),
    ("web db:1", TO_SERVICE, "Allowed"),
    ("192.0.2.1 db:1", BLOCK, "Allowed"),
    ("fd00::1 db:1", BLOCK, "Allowed"),
    ("198.51.100.1 db:1", BLOCK, "Denied"),
    ("guest db:1", BLOCK, "Unknown"),
    ("192.0.2.1 sql:1", BLOCK, "Unknown"),
    ("192.0.2.1 public:5432", BLOCK, "Allowed"),
    ("web API.example.com:443", drop("egress", "to: [{fqdn: '*.example.com'}]"), "Denied"),
    ("web example.org:443", drop("egress", "to: [{fqdn: '*.example.com'}]"), "Allowed"),
    ("node-1 db:1", FROM_NODES, "Denied"),
    ("172.16.0.1 db:1", FROM_NODES, "Denied"),
    ("bare db:1", FROM_NODES + manifest("v1", "Node", "bare", ""), "Denied"),
    ("bare db:1", BLOCK + manifest("v1", "Node", "bare", ""), "Unknown"),
    ("agent db:1", FROM_NODES, "Unknown"),
    ("agent db:5432", DB, "Denied"),
    ("web node/node-1:22", ON_NODES, "Denied"),
    ("web agent:22", ON_NODES, "Unknown"),
    ("externalnode/vm db:1", BLOCK, "Allowed"),
    ("web externalnode/vm:22", ON_MACHINES, "Unknown"),
]


@pytest.mark.parametrize(("words", "policies", "verdict"), VERDICTS, ids=[each[0] for each in VERDICTS])
def test_verdicts(explain: Explain, words: str, policies: str, verdict: str) -> None:
    # A verdict that differs between known endpoints is a complete answer.
    status = int(verdict == "Unknown" and "both" not in words)
    assert explain(words, policies, status).splitlines()[0].endswith(f": {verdict}")


def test_the_deciding_rule_has_its_file_and_line(explain: Explain) -> None:
    assert "decided by the rule at policy.yaml:7\n" in explain("web sql:1")
    review = json.loads(explain("web sql:1 -o json"))
    assert (review["spec"]["frontend"], review["spec"]["port"]) == ({"port": 1}, 5432)
    assert review["status"]["ingress"]["decisive"]["location"] == "policy.yaml:7"


def test_a_denial_has_advice_and_the_limits_of_manifests(explain: Explain) -> None:
    printed = explain("guest db:5432")
    assert "but Pod shop/guest has app=guest" in printed
    assert "isolated by the policy at policy.yaml:2\n  to allow it: " in printed
    assert "source NAT are not known" in printed


@pytest.mark.parametrize(
    ("destination", "warning"),
    [
        ("both:80", "targetPort 80/TCP, but Pod shop/db declares only 5432/TCP (sql). Correct"),
        ("misnamed:1", "targetPort http/TCP, but Pod shop/db declares only 5432/TCP (sql). The Pod gets no"),
        ("sql:1", ""),
        ("public:5432", ""),
        ("headless:7", ""),
        ("undeclared:1", ""),
    ],
)
def test_a_target_port_that_a_pod_does_not_declare_is_reported(
    explain: Explain, destination: str, warning: str
) -> None:
    printed = " ".join(explain(f"web {destination}", status=int("misnamed" in destination)).split())
    assert warning in printed
    assert ("targetPort" in printed) == bool(warning)


def test_policies_without_effect_are_reported(explain: Explain) -> None:
    staged = DB.replace("shop", f"shop, annotations: {{{ANNOTATION}: audit}}")
    assert "if the staged policies were enforced: Denied" in explain("guest db:5432", staged)
    ignored = policy("p", "policyTypes: [Ingress], egress: [{}]")
    assert "warning: policy.yaml:5: the egress section" in explain("guest db:5432", ignored)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("wbe db:1", "did you mean shop/web?"),
        ("web 10.0.0.256:1", "there is no Pod, workload, Service or Node"),
        ("web db:http", "StatefulSet shop/db has no TCP port named http"),
        ("web sql:2", "its ports are 1/tcp"),
        ("web loop:1", "cycle of ExternalName Services"),
        ("web quoted:80", "my apps.yaml:60: Service shop/quoted has the invalid target port '80'"),
        ("example.com db:1", "give its address"),
        ("operated db:1", "selects no Pod"),
        ("fd00::1 node-1:1", "no addresses of one family"),
        ("web db:1/icmp", "ICMP has no ports"),
        ("web db:1 --via node-1", "--via needs a cluster"),
        ("web db@west:1", "is in another cluster"),
    ],
)
def test_mistakes(explain: Explain, words: str, message: str) -> None:
    assert message in explain(words, status=1)
