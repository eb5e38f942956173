"""`antctl lint` reports mistakes with their file and line, and accepts policies that only resemble them."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from antctl import main
from antctl.lint.report import ANNOTATION
from apis.kubernetes.enforcement import ANNOTATION as ENFORCEMENT
from tests.antctl.server import Answer, FixedServer, write_kubeconfig
from tests.support.whatif import deployment, manifest, pod, policy

Lint = Callable[..., tuple[int, str]]

ANTREA = "crd.antrea.io/v1beta1"
WORKLOADS = deployment("web", "tier: frontend, team: team-a", replicas=2) + deployment("db", "version: v1")
ALL = "podSelector: {}"
WEB, DB = (f"podSelector: {{matchLabels: {{app: {name}}}}}" for name in ("web", "db"))
FROM_WEB, HTTP, DNS = f"from: [{{{WEB}}}]", "ports: [{port: 80}]", "ports: [{port: 53, protocol: UDP}]"
KUBE_DNS = "podSelector: {matchLabels: {k8s-app: kube-dns}}"
SYSTEM = "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}"
COREDNS = pod("coredns", "k8s-app: kube-dns").replace("shop", "kube-system")
NODE_CACHE = COREDNS.replace("kube-dns", "node-local-dns").replace("spec: {", "spec: {hostNetwork: true, ")
SELF = "from: [{namespaces: {match: Self}}]"


def items(*texts: str) -> str:
    return f"[{', '.join(f'{{{each}}}' for each in texts)}]"


def ingress(name: str, target: str, *rules: str) -> str:
    return policy(name, f"{target}, ingress: {items(*rules)}")


def egress(*rules: str) -> str:
    return policy("out", f"{WEB}, policyTypes: [Egress], egress: {items(*rules)}")


def tiered(name: str, priority: object, target: str, *rules: str, section: str = "ingress") -> str:
    spec = f"priority: {priority}, appliedTo: {items(target)}, {section}: "
    return manifest(
        ANTREA, "ClusterNetworkPolicy", name, spec + items(*(f"action: {each}" for each in rules)), ""
    )


def client(labels: str) -> str:
    return ingress("a", DB, f"from: [{{podSelector: {{matchLabels: {{{labels}}}}}}}]")


def app(operator: str, values: str = "") -> str:
    return f"podSelector: {{matchExpressions: [{{key: app, operator: {operator}, values: [{values}]}}]}}"


def to(cidr: str) -> str:
    return f"to: [{{ipBlock: {{cidr: {cidr}}}}}]"


def annotated(text: str, value: str, key: str = ANNOTATION) -> str:
    return text.replace("metadata: {", f"metadata: {{annotations: {{{key}: '{value}'}}, ", 1)


@pytest.fixture
def lint(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Lint:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", os.devnull)

    def run(policies: str, *words: str, workloads: str = WORKLOADS) -> tuple[int, str]:
        Path("p.yaml").write_text(policies)
        Path("w.yaml").write_text(workloads)
        sources = ["--from", "p.yaml", "--from", "w.yaml"] if policies else []
        return main.run(["antctl", "lint", *sources, *words]), "".join(capsys.readouterr())

    return run


MISTAKES = {
    "rule after a catch-all": (
        tiered("a", 1, DB, "Drop", f"Allow, {FROM_WEB}"),
        "dead-rule a spec.ingress[1]",
    ),
    "rule after many": (
        tiered("a", 1, DB, *(f"Drop, ports: [{{port: {n}}}]" for n in range(70, 90)), f"Allow, {HTTP}"),
        "dead-rule a spec.ingress[20]",
    ),
    "rule under two others": (
        tiered("a", 1, WEB, "Drop")
        + tiered("b", 2, DB, "Drop")
        + tiered("c", 3, app("In", "web, db"), "Allow"),
        "dead-rule c spec.ingress[0]",
    ),
    "name under a wildcard": (
        tiered("a", 1, DB, "Drop, to: [{fqdn: '*.a.com'}]", "Allow, to: [{fqdn: x.a.com}]", section="egress"),
        "dead-rule a spec.egress[1]",
    ),
    "rule of Nodes": (tiered("a", 1, "nodeSelector: {}", "Drop", "Allow"), "dead-rule a spec.ingress[1]"),
    "peer that no Pass lets through": (
        tiered("a", 1, ALL, f"Pass, {SELF}", "Drop") + ingress("b", DB, FROM_WEB, f"from: [{{{SYSTEM}}}]"),
        "dead-rule shop/b spec.ingress[1]",
    ),
    "repeated rule": (ingress("a", DB, HTTP, HTTP), "dead-rule shop/a spec.ingress[1]"),
    "ignored section": (policy("a", "policyTypes: [Ingress], egress: [{}]"), "dead-rule shop/a spec.egress"),
    "identical policies": (ingress("a", DB, HTTP) + ingress("b", DB, HTTP), "redundant-policy shop/b"),
    "identical default denies": (ingress("a", ALL) + ingress("b", ALL), "redundant-policy shop/b"),
    "identical tiered policies": (
        "".join(tiered(name, 1, DB, f"Allow, {SELF}", "Drop") for name in "ab"),
        "redundant-policy b",
    ),
    "narrower policy": (ingress("a", DB, HTTP) + ingress("b", app("Exists"), ""), "redundant-policy shop/a"),
    "no rules": (tiered("a", 1, DB), "redundant-policy a"),
    "tie": (tiered("a", 1, DB, "Drop") + tiered("b", 1, ALL, f"Allow, {HTTP}"), "priority-conflict b"),
    "typo in a value": (client("app: wbe"), "did you mean app=web?"),
    "typo in a key": (client("app: web, teir: frontend"), "did you mean tier=frontend?"),
    "wrong letter": (client("tier: frontent"), "did you mean tier=frontend?"),
    "confused key": (client("app.kubernetes.io/name: web"), "did you mean app=web?"),
    "typo in one choice": (ingress("a", app("In", "db, Web")), "did you mean app=web?"),
    "typo in a Namespace": (tiered("a", 1, SYSTEM.replace("system", "sytem"), "Drop"), "name=kube-system?"),
    "typo in a group": (
        manifest(ANTREA, "Group", "g", WEB.replace("web", "webb")),
        "unmatched-selector shop/g",
    ),
    "typo in a staged policy": (annotated(client("app: wbe"), "audit", ENFORCEMENT), "unmatched-selector"),
    "contradiction": (ingress("a", app("DoesNotExist")[:-1] + ", matchLabels: {app: db}}"), "contradicts"),
    "unknown group": (
        tiered("a", 1, DB, f"Drop, {FROM_WEB}", f"Drop, from: [{{{WEB}}}, {{group: g}}]"),
        "ClusterGroup g is not known",
    ),
    "no DNS rule": (egress(f"to: [{{{DB}}}]"), "dns-blocked shop/out spec.egress"),
    "DNS over TCP only": (egress("ports: [{port: 53}]"), "dns-blocked"),
    "DNS in the wrong Namespace": (egress(f"to: [{{{KUBE_DNS}}}], {DNS}"), "dns-blocked"),
    "only public addresses": (egress(to("203.0.113.0/24")), "dns-blocked"),
    "no egress for a client": (egress() + ingress("a", DB, FROM_WEB), "dns-blocked shop/out"),
    "names without DNS": (
        tiered("a", 1, WEB, "Allow, to: [{fqdn: '*'}]", "Drop", section="egress"),
        "dns-blocked a spec.egress[1]",
    ),
    "unknown check": (annotated(ingress("a", DB), "dead-rules"), "did you mean dead-rule?"),
}


@pytest.mark.parametrize(("policies", "expected"), MISTAKES.values(), ids=MISTAKES)
def test_mistake_is_one_finding(lint: Lint, policies: str, expected: str) -> None:
    status, output = lint(policies, "-o", "json")
    assert status == 2, output
    (found,) = json.loads(output)["findings"]
    assert (
        expected
        in f"{found['check']} {found['object'].partition(':')[2]} {found['field']} {found['message']}"
    )


SOUND = {
    "isolation behind a cluster-wide Drop": ingress("a", WEB)
    + ingress("b", DB)
    + tiered("c", 1, ALL, "Drop"),
    "default deny besides own policies": ingress("a", WEB, "") + ingress("b", DB, "") + ingress("c", ALL),
    "default deny besides a shared policy": ingress("a", ALL) + ingress("b", ALL, HTTP),
    "catch-all for future peers": tiered(
        "a", 1, DB, f"Allow, from: [{{{app('Exists')}}}]", f"Drop, from: [{{{ALL}}}]"
    ),
    "selectors that coincide today": client("tier: frontend") + ingress("b", DB, FROM_WEB),
    "negative selector": tiered("a", 1, app("NotIn", "x"), "Drop") + tiered("b", 2, ALL, "Drop"),
    "Pass for some Pods": tiered("a", 1, "podSelector: {matchLabels: {version: v1}}", f"Pass, {FROM_WEB}")
    + tiered("b", 2, ALL, "Drop")
    + ingress("c", DB, HTTP),
    "Pass for a Service": tiered(
        "a", 1, WEB, "Pass, toServices: [{name: kube-dns, namespace: kube-system}]", "Drop", section="egress"
    )
    + egress(f"to: [{{{SYSTEM}}}], {DNS}"),
    "baseline as a fallback": ingress("a", ALL)
    + tiered("b", "1, tier: baseline", SYSTEM.replace("kube-system", "shop"), "Drop"),
    "other IP family": tiered("a", 1, DB, "Drop, from: [{ipBlock: {cidr: 0.0.0.0/0}}]", "Drop"),
    "other clusters": tiered(
        "a", 1, DB, f"Allow, {FROM_WEB}", f"Allow, from: [{{{WEB}, scope: ClusterSet}}]"
    ),
    "secondary addresses of Nodes": tiered(
        "a", "1, tier: platform", ALL, "Drop, to: [{nodeSelector: {}}]", section="egress"
    )
    + manifest(
        "policy.networking.k8s.io/v1alpha1",
        "AdminNetworkPolicy",
        "b",
        "priority: 1, subject: {namespaces: {}}, egress: [{action: Deny, to: [{nodes: {}}]}]",
        "",
    ),
    "staged copy": annotated(ingress("a", DB, HTTP), "audit", ENFORCEMENT) + ingress("b", DB, HTTP),
    "tie for different Pods": tiered("a", 1, DB, "Drop") + tiered("b", 1, WEB, "Allow"),
    "Pods of an operator": client("app: op") + manifest("v1", "Service", "op", "selector: {app: op}"),
    "DNS anywhere": egress(DNS),
    "DNS Pods without a manifest": egress(f"to: [{{{KUBE_DNS}, {SYSTEM}}}], {DNS}"),
    "DNS Pods with a manifest": egress(f"to: [{{{SYSTEM}}}]") + COREDNS,
    "DNS by port name": egress("ports: [{port: dns, protocol: UDP}]"),
    "DNS by Service": tiered(
        "a", 1, WEB, "Allow, toServices: [{name: kube-dns, namespace: kube-system}]", "Drop", section="egress"
    ),
    "NodeLocal DNS without a manifest": egress(to("169.254.20.10/32")),
    "NodeLocal DNS with a manifest": egress(to("169.254.0.0/16")) + NODE_CACHE,
}


@pytest.mark.parametrize("policies", SOUND.values(), ids=SOUND)
def test_sound_policies_get_no_finding_or_note(lint: Lint, policies: str) -> None:
    status, output = lint(policies)
    assert status == 0, output
    assert "p.yaml" not in "".join(each for each in output.splitlines() if "-workload]" not in each), output


@pytest.mark.parametrize(
    ("policies", "note"),
    [
        (client("tier: frontend-proxy"), "the nearest label is tier=frontend"),
        (client("app: webhook"), "app=webhook in Namespace shop ["),
        (client("version: v2"), "version=v2 in Namespace shop ["),
        (client("team: team-b"), "team=team-b in Namespace shop ["),
        (client("app: lb"), "app=lb in Namespace shop ["),
        (client("k8s-app: kube-dns"), "there are some in Namespace kube-system"),
        (client("k8s-app: node-local-dns") + NODE_CACHE.replace("kube-system", "shop"), "use the host"),
        (
            tiered("a", 1, DB, f"Allow, {FROM_WEB}")
            + tiered("b", 1, DB, "Drop, from: [{ipBlock: {cidr: 192.0.2.0/24}}]"),
            "[priority-conflict]",
        ),
        (tiered("a", 1, "namespaceSelector: {matchLabels: {env: prod}}", "Drop"), "have no labels: shop"),
        (egress(), "all other egress, which may be intended"),
        (tiered("a", 1, WEB, f"Drop, {DNS}", section="egress"), "which looks intended"),
        (egress(f"{to('192.0.2.53/32')}, {DNS}") + COREDNS, "unless the Pods use the resolver"),
        (egress(f"to: [{{{SYSTEM}}}], {DNS}") + NODE_CACHE, "addresses of NodeLocal DNSCache"),
        (ingress("a", DB), "w.yaml:2: note: Deployment:shop/web: no ingress policy applies"),
        (ingress("a", DB, HTTP, "from: [{ipBlock: {cidr: 10.0.0.0/8}}]"), "can reach it on TCP 80 ["),
        ("".join(pod(name, "") for name in "abcde"), "2 more; -o json lists them all"),
        (annotated(egress(HTTP), "audit", ENFORCEMENT), "staged or not enforced"),
    ],
    ids=lambda text: "" if "\n" in text else text,
)
def test_possibly_intended_result_is_one_note(lint: Lint, policies: str, note: str) -> None:
    status, output = lint(policies)
    assert (status, output.count(note)) == (0, 1), output


def test_annotation_silences_only_its_checks(lint: Lint) -> None:
    assert lint(annotated(egress(HTTP, HTTP), "dead-rule"))[0] == 2
    status, output = lint(annotated(egress(HTTP, HTTP), "dead-rule, dns-blocked"))
    assert status == 0, output
    assert "silenced: 2" in output
    assert lint(egress(HTTP), workloads=annotated(WORKLOADS, "dns-blocked"))[0] == 0


def test_sarif_locates_rule_relative_to_repository(
    lint: Lint, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / ".git").mkdir()
    (tmp_path / "my app").mkdir()
    monkeypatch.chdir("my app")
    status, output = lint(policy("a", "ingress: [\n  {},\n  {}]"), "-o", "sarif")
    result = json.loads(output)["runs"][0]["results"][0]
    assert (status, result["ruleId"], result["level"]) == (2, "dead-rule", "error")
    assert result["locations"][0]["physicalLocation"] == {
        "artifactLocation": {"uri": "my%20app/p.yaml"},
        "region": {"startLine": 7},
    }


@pytest.mark.parametrize(
    ("policies", "words", "error"),
    [
        (
            tiered("a", "1, tier: mine", DB, "Drop"),
            (),
            "p.yaml:5: ClusterNetworkPolicy a is in the unknown",
        ),
        (policy("a", "ingres: []"), (), "p.yaml:5"),
        (manifest("cilium.io/v2", "CiliumNetworkPolicy", "a", ""), (), "Cilium"),
        ("", ("-o", "xml"), "sarif"),
        ("", ("deploy",), "antctl lint --from deploy"),
    ],
    ids=["Tier", "field", "kind", "format", "argument"],
)
def test_bad_input_is_an_error(lint: Lint, policies: str, words: tuple[str, ...], error: str) -> None:
    status, output = lint(policies, *words)
    assert status == 1, output
    assert error in output, output


def test_cluster_is_read_completely_or_not_linted(lint: Lint, tmp_path: Path) -> None:
    objects = {
        "namespaces": [{"metadata": {"name": name}} for name in ("shop", "office")],
        "networkpolicies": list(yaml.safe_load_all(ingress("a", ALL, HTTP, HTTP))),
    }
    forbidden = {"featuregates"}

    def respond(path: str, query: dict[str, str]) -> Answer:
        resource = path.rpartition("/")[2]
        body = {"metadata": {}, "items": [] if "antrea" in path else objects.get(resource, [])}
        return 403 if resource in forbidden else 200, json.dumps(body).encode()

    with closing(FixedServer(respond)) as server:
        config = "--kubeconfig", str(write_kubeconfig(tmp_path / "config", server.url))
        status, output = lint("", *config)
        assert status == 2, output
        assert "K8sNetworkPolicy:shop/a spec.ingress[1]" in output
        status, output = lint("", *config, "-n", "office")
        assert status == 0, output
        assert "only findings that involve Namespace office" in output
        assert lint("", *config, "-n", "shpo")[0] == 1
        forbidden.add("clusternetworkpolicies")
        status, output = lint("", *config, "-n", "office")
        assert status == 1, output
        assert "nothing was checked" in output
