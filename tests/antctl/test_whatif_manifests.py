"""What-if reads manifests as kubectl and the API server do, and never reports "no change" by mistake."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from antctl import main
from antctl.api import mode
from antctl.api.session import Session
from antctl.repository import manifests
from antctl.repository.state import of_files
from antctl.whatif.preview import default_namespace
from runtime import manifestfiles
from tests.support.whatif import antrea_policy, connections, deployment, manifest, policy

WhatIf = Callable[..., tuple[int, str, str]]

DB = "podSelector: {matchLabels: {app: db}}"
READERS = "from: [{podSelector: {matchLabels: {role: reader}}}]"
DENY = policy("deny", "podSelector: {}")
DENIED = {"Closes db web 80"}


def db_policy(ports: str = "{port: 5432}", more: str = "") -> str:
    return policy("db", f"{DB}, ingress: [{{{READERS}, ports: [{ports}]}}], {more}")


TODAY = deployment("web", "role: reader", 80) + deployment("db", "", 5432) + db_policy()


@pytest.fixture
def what_if(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> WhatIf:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", "config")

    def run(change: str | dict[str, str], *words: str, today: str = TODAY) -> tuple[int, str, str]:
        Path("today.yaml").write_text(today)
        for name, text in ({"new.yaml": change} if isinstance(change, str) else change).items():
            Path("repo", name).parent.mkdir(parents=True, exist_ok=True)
            Path("repo", name).write_text(text)
        files = () if "-f" in words else ("-f", "repo")
        code = main.run(["antctl", "what-if", "--from", "today.yaml", "-o", "json", *files, *words])
        return code, *capsys.readouterr()

    return run


CHANGES = {
    "the same manifests": (TODAY, set()),
    "null selector": (policy("deny", "podSelector: null"), DENIED),
    "null labels": (policy("deny", "podSelector: {matchLabels: null}"), DENIED),
    "merge keys": (policy("deny", "<<: [{podSelector: {}}, {policyTypes: [Ingress]}]"), DENIED),
    "new workload": (
        deployment("new", "role: reader", 81),
        {"Opens new db 5432", "Opens new web 80", "Opens web new 81", "Opens db new 81"},
    ),
    "custom workload": (
        deployment("new", "", 81).replace("apps/v1", "argoproj.io/v1alpha1").replace("Deployment", "Rollout"),
        {"Opens new web 80", "Opens web new 81", "Opens db new 81"},
    ),
    "new port": (deployment("db", "", 5432, 91) + db_policy("{port: 5432}, {port: 91}"), {"Opens web db 91"}),
    "new port that stays closed": (deployment("db", "", 5432, 91), set()),
    "moved port": (deployment("db", "", 5433), {"Closes web db 5432"}),
    "removed label": (deployment("web", "", 80), {"Closes web db 5432"}),
    "scaled up": (deployment("db", "", 5432, replicas=5), set()),
    "scaled to zero": (deployment("db", "", 5432, replicas=0), {"Closes web db 5432", *DENIED}),
    "default ServiceAccount": (
        antrea_policy(
            "a", "ingress: [{action: Drop, from: [{serviceAccount: {name: default, namespace: shop}}]}]"
        ).replace("NetworkPolicy", "ClusterNetworkPolicy"),
        {"Closes web db 5432", *DENIED},
    ),
}


@pytest.mark.parametrize(("change", "expected"), CHANGES.values(), ids=list(CHANGES))
def test_changes(what_if: WhatIf, change: str, expected: set[str]) -> None:
    code, out, err = what_if(change)
    assert code == (2 if expected else 0), err
    assert connections(out) == expected


@pytest.mark.parametrize(
    ("change", "scope", "expected"),
    [
        (
            policy("all", "ingress: [null]"),
            "OtherPeers",
            {"Opens 0.0.0.0/0 db any port", "Opens {}/{} db any port"},
        ),
        (db_policy("{port: 5432}, {port: 22}"), "UndeclaredPorts", {"Opens web db 22"}),
        (
            antrea_policy("p", "egress: [{action: Drop, to: [{fqdn: example.com}]}]"),
            "OtherPeers",
            {"Closes web example.com any port", "Closes db example.com any port"},
        ),
    ],
)
def test_changes_beyond_the_declared_ports_of_pods(
    what_if: WhatIf, change: str, scope: str, expected: set[str]
) -> None:
    code, out, _ = what_if(change)
    assert (code, connections(out), connections(out, scope)) == (2, set(), expected)


MISTAKES = {
    "write NetworkPolicy of networking.k8s.io/v1": DENY.replace("NetworkPolicy", "Networkpolicy"),
    "NetwrokPolicy deny": DENY.replace("Network", "Netwrok"),
    "netpol deny": DENY.replace("NetworkPolicy", "netpol"),
    "networking.k8s.io/v2 is not": DENY.replace("v1", "v2"),
    "NetworkPolicy/shop/p is a Calico policy": manifest("projectcalico.org/v3", "NetworkPolicy", "p", ""),
    "is a Calico policy": manifest("crd.projectcalico.org/v1", "GlobalNetworkPolicy", "p", ""),
    "is a Cilium policy": manifest("cilium.io/v2", "CiliumClusterwideNetworkPolicy", "p", ""),
    "save it as kustomization.yaml": "{apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization}",
    "has no valid address": manifest("crd.antrea.io/v1alpha1", "ExternalNode", "vm", ""),
    "write Deployment of apps/v1": deployment("db", "").replace("apps/", "app/"),
    "unknown Namespace shpo (did you mean shop?)": DENY.replace("shop", "shpo"),
    "unknown Namespace default": DENY.replace("namespace: shop", ""),
    "fill in placeholders": DENY.replace("shop", "'${NAMESPACE}'"),
    "unknown field metadata.namespce": DENY.replace("namespace", "namespce"),
    "unknown field ingress": DENY + "ingress: []",
    "put it in quotes": policy("123", ""),
    "remove the quotes": db_policy('{port: "5432"}'),
    "invalid port '1:20'": db_policy("{port: 1:20}"),
    "endPort 1": db_policy("{port: 5432, endPort: 1}"),
    "not between 1 and 65535": db_policy("{port: 70000}"),
    "put a line with ---": DENY + db_policy().replace("---", ""),
    "also defined, differently": db_policy("") + db_policy(),
    "empty peer": policy("p", "ingress: [{from: [{podSelector: null}]}]"),
    "not a string": policy("p", "podSelector: {matchLabels: {app: null}}"),
    "invalid ipBlock": policy("p", "ingress: [{from: [{ipBlock: {cidr: 10.0.0.1}}]}]"),
    "if this file is a patch": deployment("db", "").partition("spec:")[0] + "spec: {replicas: 3}",
    "apiVersion and kind missing": "spec: {podSelector: {}}",
    "'Deny' is none of": antrea_policy("p", "ingress: [{action: Deny}]"),
    "invalid podSelector": manifest(
        "crd.antrea.io/v1beta1", "Group", "g", "podSelector: {matchExpressions: [{key: a, operator: Is}]}"
    ),
    "action: Required value": antrea_policy("p", "ingress: [{}]"),
    "ingress[0].to: Forbidden": antrea_policy("p", "ingress: [{action: Allow, to: [{podSelector: {}}]}]"),
    "unknown Tier nowhere": antrea_policy("p", "tier: nowhere"),
    "unknown group g": antrea_policy("p", "ingress: [{action: Drop, from: [{group: g}]}]"),
    "add the Namespace manifests of shop": antrea_policy(
        "p", "egress: [{action: Allow, to: [{namespaceSelector: {matchLabels: {team: a}}}]}]"
    ),
}


@pytest.mark.parametrize("message", MISTAKES)
def test_a_mistake_names_the_file_and_does_not_pass(what_if: WhatIf, message: str) -> None:
    code, out, err = what_if(MISTAKES[message])
    assert (code, out) == (1, "")
    assert "repo/new.yaml" in err
    assert message in err


def test_the_namespace_comes_from_the_option_or_the_context(what_if: WhatIf) -> None:
    bare = DENY.replace("namespace: shop", "")
    assert connections(what_if(bare, "-n", "shop")[1]) == DENIED
    Path("config").write_text("current-context: c\ncontexts: [{name: c, context: {namespace: shop}}]")
    assert connections(what_if(bare)[1]) == DENIED
    assert connections(what_if(TODAY, "--label", "web", "role-")[1]) == {"Closes web db 5432"}
    assert "is in Namespace shop, not office" in what_if(DENY, "-n", "office")[2]


def test_a_job_in_a_pod_uses_its_own_namespace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "none"))
    monkeypatch.setattr("client.kubeconfig.SERVICE_ACCOUNT", tmp_path)
    (tmp_path / "namespace").write_text("shop")
    assert default_namespace(Session(mode.current()), offline=False) == "shop"


def test_stored_policy_types_hide_a_new_section(what_if: WhatIf) -> None:
    change = db_policy(more="egress: [{ports: [{port: 53}]}]")
    code, out, _ = what_if(change)
    assert code == 0
    assert "has an egress section that does nothing: add Egress to spec.policyTypes" in out
    assert connections(what_if(change, "--replace")[1]) == DENIED


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("targetPort: 5432", "targetPort: 6432", {"Closes web service/db 80"}),
        ("targetPort: 6432", "targetPort: 5432", {"Opens web service/db 80"}),
        ("targetPort: 5432", "targetPort: missing", {"Closes web service/db 80"}),
        ("targetPort: 6432", "targetPort: 7432", set()),
        ("targetPort: 5432", "targetPort: 5432, name: sql", set()),
    ],
)
def test_a_service_that_leads_to_another_port(
    what_if: WhatIf, old: str, new: str, expected: set[str]
) -> None:
    def service(port: str) -> str:
        return manifest("v1", "Service", "db", f"selector: {{app: db}}, ports: [{{port: 80, {port}}}]")

    code, out, _ = what_if(service(new), today=TODAY + service(old))
    assert (code, connections(out, "OtherPeers")) == (2 if expected else 0, expected)


def test_a_service_that_selects_other_pods(what_if: WhatIf) -> None:
    service = manifest("v1", "Service", "db", "selector: {app: db}, ports: [{port: 5432}]")
    today = TODAY + deployment("next", "", 5432) + service + DENY
    assert connections(what_if(service.replace("app: db", "app: next"), today=today)[1], "OtherPeers") == {
        "Closes web service/db 5432"
    }


def test_another_port_of_a_pod_that_declares_none(what_if: WhatIf) -> None:
    today = deployment("web", "role: reader") + deployment("db", "") + db_policy()
    out = what_if(db_policy("{port: 22}"), today=today)[1]
    assert connections(out) == {"Opens web db 22", "Closes web db 5432"}


def test_skipped_input_and_policies_without_pods_are_reported(what_if: WhatIf) -> None:
    files = {
        "a.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: tcp}, data: {9000: db}}",
        "b.yaml": policy("idle", "podSelector: {matchLabels: {app: none}}"),
        "c.yaml.orig": DENY,
        "values.yaml": "replicas: 3",
    }
    assert json.loads(what_if(files)[1])["notes"] == [
        "skipped repo/c.yaml.orig: its name does not end in .yaml, .yml, .json",
        "skipped repo/values.yaml: it holds no Kubernetes object",
        "skipped objects of kinds that are not analyzed: 1 ConfigMap",
        "NetworkPolicy idle selects no Pod in Namespace shop",
    ]


def test_sources_that_need_building_are_not_read_as_they_are(
    what_if: WhatIf, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "pipe `helm template`" in what_if({"Chart.yaml": "name: c", "templates/a.yaml": "{{ x"})[2]
    monkeypatch.setenv("PATH", "")
    files = {"kustomization.yaml": "patches: [{path: patch.yaml}]", "patch.yaml": DENY}
    assert "repo is a kustomization: put kustomize or kubectl into PATH" in what_if(files)[2]
    assert "is only a patch" in what_if(files, "-f", "repo/patch.yaml")[2]


def test_every_antrea_kind_is_compared_or_skipped() -> None:
    notes: list[str] = []
    documents = [
        {
            "apiVersion": f"{spec['group']}/{spec['versions'][-1]['name']}",
            "kind": spec["names"]["kind"],
            "metadata": {"name": spec["names"]["plural"]},
            "spec": {"interfaces": [{"ips": ["192.0.2.1"]}]},
        }
        for _, each in manifestfiles.read([Path(__file__).parents[2] / "openapi" / "crds"])
        if (spec := each.get("spec", {})).get("group") == "crd.antrea.io"
    ]
    compared = list(manifests.entries((("file", each) for each in documents), "default", notes))
    assert len(compared) == 7
    assert notes[0].endswith(f"and {len(documents) - 7 - notes[0].count(' 1 ')} more")


def test_a_malformed_stored_policy_does_not_block_a_preview(tmp_path: Path) -> None:
    (tmp_path / "all.yaml").write_text(TODAY + antrea_policy("p", "ingress: [{action: Deny}]"))
    stored = of_files(str(tmp_path)).copy()  # without sources, like the objects of a cluster
    assert len(stored.snapshot().applied) == 2, "it fails closed"
    assert "'Deny' is none of" in stored.notes[0]


def test_prune_deletes_what_the_new_manifests_lack(what_if: WhatIf) -> None:
    assert what_if(TODAY, today=TODAY + DENY)[0] == 0
    assert what_if(TODAY, "--prune")[0] == 0
    assert connections(what_if(TODAY, "--prune", today=TODAY + DENY)[1]) == {"Opens db web 80"}
    without_web = deployment("db", "", 5432) + db_policy()
    assert connections(what_if(without_web, "--prune")[1]) == {"Closes db web 80", "Closes web db 5432"}


def test_prune_is_refused_for_a_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["antctl", "what-if", "--prune", "-f", "new.yaml"]) == 1
    assert "--prune needs --from" in capsys.readouterr().err
