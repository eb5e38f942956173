"""Hiding a part of a repository leaves each answer the same or makes it unknown. It never gives a false 0."""

from __future__ import annotations

import base64
import json
import random
import shutil
from collections import Counter
from pathlib import Path

import pytest
import yaml

from antctl import main
from tests.support.whatif import deployment, manifest

NAMESPACES = ("shop", "office")
APPS = ("web", "db", "job")
ANTREA = "crd.antrea.io/v1beta1"
REPOSITORIES = 40  # for each way to hide


def selector(rng):
    return rng.choice(
        ["{}", *(f"{{matchLabels: {{app: {app}}}}}" for app in APPS), "{matchLabels: {role: a}}"]
    )


def peer(rng):
    pods = f"podSelector: {selector(rng)}"
    return rng.choice(
        [pods, f"{pods}, namespaceSelector: {{}}", "namespaceSelector: {matchLabels: {team: a}}"]
    )


def rules(rng, native):
    section, key = rng.choice([("ingress", "from"), ("egress", "to")])
    found = []
    for _ in range(rng.randrange(native, 3)):
        action = f"action: {rng.choice(['Allow', 'Drop'])}, " * native
        who = "group: clients" if native and rng.random() < 0.4 else peer(rng)
        found.append(f"{{{action}{key}: [{{{who}}}], ports: [{{port: {rng.choice([80, 81])}}}]}}")
    return f"{section}: [{', '.join(found)}]" + f", policyTypes: [{section.title()}]" * (not native)


def write_object(rng, kind, namespace, name):
    if kind == "Namespace":
        return manifest("v1", kind, name, "", f"labels: {{team: {rng.choice('ab')}}}")
    if kind == "Deployment":
        text = deployment(name, f"role: {rng.choice('ab')}", 80).replace("shop", namespace)
        return text.replace("image: x", f"image: 'x:{rng.randrange(9)}'")
    if kind == "NetworkPolicy":
        spec = f"podSelector: {selector(rng)}, {rules(rng, False)}"
        return manifest("networking.k8s.io/v1", kind, name, spec, f"namespace: {namespace}")
    spec = {
        "Tier": f"priority: {rng.choice([10, 240])}",
        "ClusterGroup": f"podSelector: {selector(rng)}",
        "ClusterNetworkPolicy": f"tier: {'team' if name == 'a' else 'platform'}, priority: 1, "
        f"appliedTo: [{{podSelector: {selector(rng)}}}], {rules(rng, True)}",
    }
    return manifest(ANTREA, kind, name, spec[kind], "")


def repository(rng):
    keys = [("Tier", "", "team"), ("ClusterGroup", "", "clients")]
    keys += [("ClusterNetworkPolicy", "", name) for name in "ab" if rng.random() < 0.5]
    for namespace in NAMESPACES:
        keys += [("Namespace", "", namespace), *(("Deployment", namespace, app) for app in APPS)]
        keys += [("NetworkPolicy", namespace, name) for name in "ab" if rng.random() < 0.6]
    return {key: write_object(rng, *key) for key in keys}


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def remote_chart(key, text):
    spec = f"chart: {{spec: {{chart: {encoded(text)}, sourceRef: {{kind: HelmRepository, name: r}}}}}}"
    return ".yaml", manifest("helm.toolkit.fluxcd.io/v2", "HelmRelease", "-".join(key).lower(), spec)


def encrypted(_, text):
    spec = f"ENC[AES256_GCM,data:{encoded(text)},type:str]"
    return ".yaml", yaml.safe_dump({**yaml.safe_load(text), "spec": spec, "sops": {"mac": spec}})


def operator(key, text):
    return ".yaml", manifest("example.com/v1", "App", key[2], f"of: {encoded(text)}", f"namespace: {key[1]}")


# How to hide an object, and the kinds that can be hidden in this way.
DISGUISES = {
    "broken file": (lambda _, text: (".yaml", text + "{{ broken\n"), None),
    "binary file": (lambda _, text: (".yaml", "\0GITCRYPT\0" + encoded(text)), None),
    "encrypted object": (encrypted, None),
    "template": (lambda _, text: (".jsonnet", f"std.parseYaml(std.base64Decode('{encoded(text)}'))"), None),
    "remote chart": (remote_chart, None),
    "variable": (lambda _, text: (".yaml", text.replace("port: ", "port: ${P}")), {"NetworkPolicy"}),
    "operator": (operator, {"Deployment"}),
    "another repository": (lambda *_: (".md", ""), {"Tier", "ClusterGroup", "Namespace"}),
}


def write(folder, objects, hidden=(), disguise=None):
    shutil.rmtree(folder, ignore_errors=True)
    Path(folder).mkdir()
    for key, text in objects.items():
        ending, text = disguise(key, text) if key in hidden else (".yaml", text)
        Path(folder, "_".join(key) + ending).write_text(text)


def commands(rng):
    source, destination = rng.sample([f"{namespace}/{app}" for namespace in NAMESPACES for app in APPS], 2)
    wide = rng.choice([source, f"{rng.choice(NAMESPACES)}/{{}}", "shop/{role=a}"])
    for name, verdict in (("allow.json", "allow"), ("deny.json", "deny")):
        expectation = {"from": wide, "to": f"{destination}:80", "verdict": verdict}
        Path(name).write_text(json.dumps({"expect": [expectation]}))
    return [
        "what-if --from old -f new --prune",
        "verify --from new -f allow.json",
        "verify --from new -f deny.json",
        f"explain --from new {source} {destination}:80",
        "lint --from new",
    ]


@pytest.mark.parametrize("way", DISGUISES)
def test_hidden_input_never_gives_a_false_all_clear(way, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", "none")
    disguise, kinds = DISGUISES[way]

    def answer(command):
        code = main.run(["antctl", *command.split(), "-o", "json"])
        out = capsys.readouterr().out
        return code, json.loads(out).get("status", {}).get("verdict") if code == 0 else None

    outcomes = Counter()
    for seed in range(REPOSITORIES):
        rng = random.Random(f"{way} {seed}")
        old = repository(rng)
        hidden = [key for key in old if key[0] in (kinds or key) and rng.random() < 0.3]
        # What another repository holds does not change with this one.
        edited = rng.choice([key for key in old if way != "another repository" or key not in hidden])
        new = old | {edited: write_object(rng, *edited)}
        if "Policy" in edited[0] and rng.random() < 0.3:
            del new[edited]
        questions = commands(rng)
        if way in ("operator", "another repository"):
            questions.pop()  # lint checks the policies that it is given, and warns about the rest
        write("old", old), write("new", new)
        truths = list(map(answer, questions))
        write("old", old, hidden, disguise), write("new", new, hidden, disguise)
        for command, truth in zip(questions, truths, strict=True):
            found = answer(command)
            assert found[0] != 0 or found == truth, f"seed {seed}: {command}, with {hidden} hidden"
            outcomes[command.split()[0], bool(hidden), truth[0] == 0, found[0] == 0] += 1
    assert outcomes["what-if", True, True, True], "a harmless change passes although something is hidden"
    assert outcomes["what-if", True, False, False], "some changes matter"
