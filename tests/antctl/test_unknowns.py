"""What the policy checks do with input that they do not understand, and the options that supply it."""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path

import pytest

from antctl import main
from tests.support.whatif import antrea_policy, connections, deployment, manifest, policy

APPS = deployment("web", "", 80) + deployment("db", "", 5432)
OFFICE = deployment("client", "").replace("shop", "office")
DB, WEB = (f"podSelector: {{matchLabels: {{app: {app}}}}}" for app in ("db", "web"))
ONLY_WEB = policy("db", f"{DB}, ingress: [{{from: [{{{WEB}}}]}}]")
CLUSTER = manifest("postgresql.cnpg.io/v1", "Cluster", "pg", "instances: 2, imageName: 'postgres:16.1'")
CHART = manifest(
    "helm.toolkit.fluxcd.io/v2",
    "HelmRelease",
    "cache",
    "interval: 1h, chart: {spec: {chart: c, version: 1.0.0, sourceRef: {kind: HelmRepository, name: r}}}, "
    "values: {image: {tag: '7.0'}, podLabels: {tag: a}}",
)
DIFF = "what-if --from old -f new --prune"


@pytest.fixture
def antctl(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", "none")

    def run(command, expect="", **folders):
        for folder, files in folders.items():
            for name, text in ({"all.yaml": files} if isinstance(files, str) else files).items():
                Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
                Path(folder, name).write_text(text)
        Path("expect.yaml").write_text(f"expect: [{{{expect}}}]")
        words = shlex.split(command) + ["-f", "expect.yaml"] * bool(expect)
        return main.run(["antctl", *words]), *capsys.readouterr()

    return run


@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        ("image: x", "image: y", 0),
        ("postgres:16.1", "postgres:16.2", 0),
        ("'7.0'", "'7.2'", 0),
        ("interval: 1h", "interval: 2h", 0),
        ("instances: 2", "instances: 0", 1),
        ("version: 1.0.0", "version: 2.0.0", 1),
        ("{tag: a}", "{tag: b}", 1),
        (CHART, "", 1),
        (CLUSTER, "", 1),
        (f"[{{from: [{{{WEB}}}]}}]", f"[{{from: [{{{WEB}}}, {{{WEB}}}]}}]", 1),
        (ONLY_WEB, "", 2),
    ],
)
def test_an_unknown_matters_only_if_it_could_change_the_answer(antctl, old, new, code):
    before = APPS + ONLY_WEB + CLUSTER + CHART
    assert old in before
    found, _, err = antctl(DIFF, old=before, new=before.replace(old, new))
    assert (found, "--exclude" in err) == (code, code != 0), err


def test_a_difference_lists_the_unknowns_that_could_alter_it(antctl):
    code, out, _ = antctl(f"{DIFF} -o json", old=APPS + CHART, new=APPS + CHART + ONLY_WEB)
    assert (code, [each["subject"] for each in json.loads(out)["unknowns"]]) == (
        2,
        ["HelmRelease/shop/cache"],
    )


def test_a_policy_that_moves_into_an_unknown_is_no_definite_difference(antctl):
    code, out, err = antctl(DIFF, old=APPS + ONLY_WEB, new=APPS + CHART)
    assert (code, "opens:" in out, "--exclude HelmRelease/shop/cache" in err) == (1, True, True)


def test_a_version_label_changes_with_the_image(antctl):
    old, new = (deployment("web", f"app.kubernetes.io/version: {each}") + CHART for each in ("v1", "v2"))
    assert antctl(DIFF, old=old, new=new)[0] == 0
    code, _, err = antctl(
        DIFF, old=old.replace("app.kubernetes.io/", ""), new=new.replace("app.kubernetes.io/", "")
    )
    assert (code, "the change to Pod/shop/web" in err) == (1, True)


def test_a_deleted_service_closes_its_ports(antctl):
    service = manifest("v1", "Service", "sql", "selector: {app: db}, ports: [{port: 5432}]")
    out = antctl(f"{DIFF} -o json", old=APPS + ONLY_WEB + service, new=APPS + ONLY_WEB)[1]
    assert connections(out, "OtherPeers") == {"Closes web service/sql 5432"}


def test_lint_blames_the_rule_that_blocks_dns_at_every_address(antctl):
    legacy = antrea_policy("legacy", "egress: [{action: Drop, to: [{ipBlock: {cidr: 172.20.0.0/16}}]}]")
    only_db = policy("out", f"{WEB}, egress: [{{to: [{{{DB}}}]}}]")
    out = antctl("lint --from a", a=APPS + legacy + only_db)[1]
    assert "K8sNetworkPolicy:shop/out: its egress isolation blocks the cluster's DNS" in out


def test_an_operator_has_pods_in_its_own_namespace(antctl):
    def state(rules, home):
        egress = policy("web", f"{WEB}, policyTypes: [Egress], egress: [{rules}]")
        return deployment("web", "", 80) + OFFICE + CLUSTER.replace("shop", home) + egress

    inside = "{to: [{podSelector: {}}]}"
    code, out, _ = antctl(f"{DIFF} -o json", old=state(inside, "shop"), new=state("", "shop"))
    assert (code, connections(out, "OtherPeers")) == (2, {"Closes web {} any port"})
    assert json.loads(out)["unknowns"][0]["subject"] == "Cluster/shop/pg"
    for flags, home in (("", "office"), ("--exclude Cluster/shop", "shop")):
        found = json.loads(antctl(f"{DIFF} {flags} -o json", old=state(inside, home), new=state("", home))[1])
        assert not found.get("unknowns")
        assert any(each.startswith("only future Pods are affected") for each in found["notes"])


def test_a_selector_that_differs_only_for_future_pods_is_a_change(antctl):
    named = ONLY_WEB.replace(
        WEB, "podSelector: {matchExpressions: [{key: app, operator: In, values: [web, db]}]}"
    )
    files = {"old": APPS + named, "new": APPS + ONLY_WEB.replace(WEB, "podSelector: {}")}
    code, out, _ = antctl(f"{DIFF} -o json", **files)
    assert (code, connections(out, "OtherPeers")) == (
        2,
        {"Opens {} db any port", "Opens {} {app=db} any port"},
    )
    assert antctl(f"{DIFF} --pods-only", **files)[0] == 0


@pytest.mark.parametrize(
    ("command", "expect"),
    [
        (DIFF, ""),
        ("what-if --from new -f old --prune --exclude Cluster", ""),
        ("lint --from new", ""),
        ("verify --from new", "from: shop/web, to: shop/db, verdict: allow"),
        ("explain --from new shop/web shop/db:80", ""),
    ],
)
def test_a_pattern_that_excludes_nothing_is_reported(antctl, command, expect):
    new = {"apps.yaml": APPS, "pg.yaml": CLUSTER, "junk/a.yaml": "kind: NetworkPolicy\n{{ broken"}
    _, out, err = antctl(f"{command} --exclude junk --exclude jnuk", expect, old=APPS, new=new)
    assert re.findall(r"--exclude (\S+) matches no", " ".join((out + err).split())) == ["jnuk"]


def test_all_input_errors_are_reported_in_one_run(antctl):
    files = {
        "apps.yaml": APPS,
        "a.yaml": "kind: NetworkPolicy\n{{ broken",
        "b.yaml": policy("b", 'ingress: [{ports: [{port: "80"}]}]'),
        "c.yaml": antrea_policy("c", "ingress: [{action: Allow, name: a}, {action: Drop, name: a}]"),
        "d.yaml": deployment("d", "", replicas=-1),
        "e.yaml": policy("123", ""),
    }
    for command in (DIFF, "lint --from new", "explain --from new shop/web shop/db:80"):
        code, out, err = antctl(command, old=APPS, new=files)
        assert (code, out) == (1, "")
        assert [name for name in files if f"new/{name}" in err] == list(files)[1:], err


@pytest.mark.parametrize(
    ("repaired", "code"),
    [(manifest("v1", "ConfigMap", "c", ""), 0), (ONLY_WEB, 2), (policy("p", "ingress: [{}]"), 1)],
)
def test_a_change_may_repair_a_broken_file(antctl, repaired, code):
    old, new = ({"apps.yaml": APPS, "x.yaml": text} for text in (repaired + "a: [", repaired))
    assert antctl(DIFF, old=old, new=new)[0] == code


def test_two_paths_that_define_one_object_differently(antctl):
    folders = {
        "a": APPS + ONLY_WEB,
        "b": ONLY_WEB.replace("app: web", "app: job"),
        "c": APPS.replace(": x", ": y, args: [z]"),
    }
    code, _, err = antctl("lint --from a --from b", **folders)
    assert (code, "is also defined, differently, in a/all.yaml" in err) == (1, True)
    assert antctl("lint --from a --from c")[0] == 0
    assert antctl("what-if --from a -f a -f b")[0] == 1


def test_policies_of_other_plugins_are_listed_together(antctl):
    foreign = "".join(manifest("cilium.io/v2", "CiliumNetworkPolicy", f"p{n}", "") for n in range(30))
    code, out, err = antctl("lint --from a -o json", a=APPS + foreign)
    assert (code, len(json.loads(out)["unknowns"]), err.count("rewrite it")) == (1, 30, 1)
    assert "and 20 more" in err
    assert antctl("lint --from a --exclude CiliumNetworkPolicy")[0] == 0


def test_notes_are_about_the_change_only(antctl):
    idle = "".join(policy(f"p{n}", f"podSelector: {{matchLabels: {{app: a{n}}}}}") for n in range(50))
    code, _, err = antctl(DIFF, old=APPS + idle, new=APPS + idle.replace("app: a7}", "app: b}"))
    assert (code, err) == (2, "(NetworkPolicy p7 selects no Pod in Namespace shop)\n")


def test_a_variable_needs_a_value_only_where_it_matters(antctl):
    apps = APPS.replace("image: x", "image: '${IMAGE}'")
    blocks = policy("db", DB + ", ingress: [{from: [{ipBlock: {cidr: '${LAN}'}}]}]")
    assert antctl("lint --from a", a=apps)[0] == 0
    code, _, err = antctl("lint --from b", b=apps + blocks)
    assert (code, "to give a value to LAN, use --var" in err) == (1, True)
    question = "from: 192.0.2.1, to: shop/db, verdict: allow"
    assert antctl("verify --from b --var LAN=192.0.2.0/24", question)[0] == 0
    account = deployment("a", "").replace("containers", "serviceAccountName: '${NAME}', containers")
    assert "has a variable in a field that affects connections" in antctl("lint --from c", c=account)[2]


def test_the_pod_range_decides_about_ip_blocks(antctl):
    old, new = (
        APPS + policy("db", f"{DB}, ingress: [{rule}]")
        for rule in ("", "{from: [{ipBlock: {cidr: 10.0.0.0/8}}]}")
    )

    def between_pods(flags):
        out = antctl(f"{DIFF} -o json {flags}", old=old, new=new)[1]
        return {each["change"] for each in json.loads(out)["changes"] if "shop/web" in each["sources"]}

    assert between_pods("") == between_pods("--pod-cidr 10.0.0.0/7") == {"MayOpen"}
    assert between_pods("--pod-cidr 10.244.0.0/16,fd00::/48") == {"Opens"}
    assert between_pods("--pod-cidr 172.16.0.0/16") == set()
    question = "from: shop/web, to: shop/db, verdict: allow"
    assert [antctl(f"verify --from new {flag}", question)[0] for flag in ("", "--pod-cidr 10.1.0.0/16")] == [
        1,
        0,
    ]
    assert ": Denied" in antctl("explain --from new shop/web shop/db:5432 --pod-cidr 172.16.0.0/16")[1]


def test_an_unknown_cluster_ip_is_no_external_address(antctl):
    code, _, err = antctl("explain --from a shop/web 10.96.0.10:53 --service-cidr 10.96.0.0/12", a=APPS)
    assert (code, "name the Service" in err) == (1, True)


@pytest.mark.parametrize(
    "flag", ["--var A", "--var 1=a", "--pod-cidr 10.0.0.1/8", "--service-cidr x", "--exclude ''"]
)
def test_an_invalid_option_is_named(antctl, flag):
    code, _, err = antctl(f"lint --from a {flag}", a=APPS)
    assert (code, flag.split()[0] in err) == (1, True)


GROUP = antrea_policy("p", "ingress: [{action: Allow, from: [{group: clients}]}, {action: Drop}]").replace(
    "podSelector: {}", DB
)
BY_TEAM = policy("db", f"{DB}, ingress: [{{from: [{{namespaceSelector: {{matchLabels: {{team: a}}}}}}]}}]")
SHOP_TEAM = manifest("v1", "Namespace", "shop", "", "labels: {team: a}") + deployment("job", "")
TO_DNS = antrea_policy(
    "p", "egress: [{action: Allow, toServices: [{namespace: office, name: dns}]}, {action: Drop}]"
)
TO_API = TO_DNS.replace("office, name: dns", "default, name: kubernetes")
LEGACY = TO_API.replace("egress: [", "egress: [{action: Drop, to: [{ipBlock: {cidr: 172.20.0.0/16}}]}, ")
ON_HOST = deployment("agent", "").replace("containers", "hostNetwork: true, containers") + policy("deny", "")
EXPECTATIONS = [
    (GROUP, "from: shop/web, to: shop/db, verdict: deny", 1, "unknown group clients"),
    (GROUP, "from: shop/db, to: shop/web, verdict: allow", 0, ""),
    (BY_TEAM, "from: office/client, to: shop/db, verdict: deny", 1, "labels of Namespace office"),
    (BY_TEAM, "from: office/client, to: shop/web, verdict: allow", 0, ""),
    (SHOP_TEAM + ONLY_WEB, "from: '{team=a}/{app!=web}', to: shop/db, verdict: deny", 0, ""),
    (
        SHOP_TEAM + policy("deny", ""),
        "from: 0.0.0.0/0, to: '{team=a}/{}', verdict: deny",
        1,
        "Namespace office",
    ),
    (TO_DNS, "from: shop/web, to: office/client, verdict: deny", 1, "unknown Service office/dns"),
    (TO_DNS, "from: shop/web, to: shop/db, verdict: deny", 0, ""),
    (CHART, "from: shop/web, to: shop/db, verdict: allow", 1, "HelmRelease/shop/cache"),
    (CLUSTER + ONLY_WEB, "from: {except: 'shop/{app=web}'}, to: shop/db, verdict: deny", 0, ""),
    (CLUSTER + ONLY_WEB, "from: {except: shop/web}, to: shop/db, verdict: deny", 1, "Cluster/shop/pg"),
    (CLUSTER + policy("a", DB) + policy("b", WEB), "from: 0.0.0.0/0, to: 'shop/{}', verdict: deny", 1, "pg"),
    (CLUSTER + policy("deny", ""), "from: 0.0.0.0/0, to: 'shop/{}', verdict: deny", 0, ""),
    (ON_HOST, "from: 0.0.0.0/0, to: 'shop/{}', verdict: deny", 1, "hostNetwork takes shop/agent"),
    (ON_HOST, "from: 0.0.0.0/0, to: {all: 'shop/{}', except: shop/agent}, verdict: deny", 0, ""),
    (TO_API, "from: shop/web, to: 'service/default/kubernetes:443', verdict: allow", 0, ""),
    (TO_API, "from: shop/web, to: 'service/default/kubernetes:443', verdict: deny", 2, ""),
    (LEGACY, "from: shop/web, to: 'service/default/kubernetes:443', verdict: allow", 1, "under 'except'"),
    (LEGACY, "from: shop/web, to: {all: default/kubernetes, except: 172.20.0.0/16}, verdict: allow", 0, ""),
    (TO_DNS, "from: shop/web, to: 'service/default/kubernetes:443', verdict: allow", 2, ""),
    (
        policy("api", "policyTypes: [Egress], egress: [{ports: [{port: 443}]}]"),
        "from: shop/web, to: 'service/default/kubernetes:443', verdict: allow",
        1,
        "endpoints are not known",
    ),
]


@pytest.mark.parametrize(("more", "question", "code", "message"), EXPECTATIONS)
def test_verify_does_not_guess(antctl, more, question, code, message):
    found, out, err = antctl("verify --from a", question, a=APPS + OFFICE + more)
    assert (found, message in out + err) == (code, True), out + err


@pytest.mark.parametrize(
    ("more", "ends", "known"),
    [
        (GROUP, "shop/web shop/db", False),
        (GROUP, "shop/db shop/web", True),
        (BY_TEAM, "office/client shop/db", False),
        (BY_TEAM, "office/client shop/web", True),
        (CHART, "shop/web shop/db", False),
        (CLUSTER, "shop/web shop/db", True),
    ],
)
def test_explain_does_not_guess(antctl, more, ends, known):
    code, out, _ = antctl(f"explain --from a {ends}:80 -o json", a=APPS + OFFICE + more)
    assert (code, json.loads(out)["status"]["verdict"]) == ((0, "Allowed") if known else (1, "Unknown"))
