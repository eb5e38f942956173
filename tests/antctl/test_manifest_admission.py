"""The commands that read manifests refuse what a cluster would reject or ignore."""

from __future__ import annotations

from pathlib import Path

import pytest

from antctl import main
from tests.support.whatif import antrea_policy, manifest, pod, policy


def custom(kind: str, spec: str, name: str = "p") -> str:
    return manifest("crd.antrea.io/v1beta1", kind, name, spec, "")


def upstream(action: str, network: str) -> str:
    rule = f"{{action: {action}, to: [{{networks: ['{network}']}}]}}"
    spec = f"tier: Admin, priority: 1, subject: {{namespaces: {{}}}}, egress: [{rule}]"
    return manifest("policy.networking.k8s.io/v1alpha2", "ClusterNetworkPolicy", "p", spec, "")


def egress(rules: str) -> str:
    return antrea_policy("p", f"egress: [{rules}]")


VALID = egress("{action: Allow, name: a}, {action: Drop, name: b}")
INVALID = VALID.replace("name: b", "name: a")
MISTAKES = {
    "names must be unique": INVALID,
    "less than or equal to 10000": VALID.replace("priority: 1", "priority: 70000"),
    "if this file is a patch": VALID.replace("priority: 1,", ""),
    "only support Allow": egress("{action: Drop, l7Protocols: [{http: {}}]}"),
    "beside an ipBlock": egress("{action: Drop, to: [{ipBlock: {cidr: 1.0.0.0/8}, podSelector: {}}]}"),
    "beside an fqdn": egress("{action: Drop, to: [{fqdn: example.com, podSelector: {}}]}"),
    '"Accept", "Deny", "Pass"': upstream("Allow", "192.0.2.0/24"),
    "is not a CIDR": upstream("Deny", "192.0.2.1"),
    "IPv4-mapped": upstream("Deny", "::ffff:0:0/96"),
    "as an IPv4 CIDR": policy("p", "ingress: [{from: [{ipBlock: {cidr: '::ffff:10.0.0.0/104'}}]}]"),
    "At most one of": custom("ClusterGroup", "podSelector: {}, childGroups: [a]"),
    "childGroups itself": custom("ClusterGroup", "childGroups: [a]")
    + custom("ClusterGroup", "childGroups: [b]", "a"),
    "is reserved": custom("Tier", "priority: 251"),
    "overlaps": custom("Tier", "priority: 100"),
    "spec.priorty": custom("Tier", "priorty: 1"),
}
ACCEPTED = {
    "unnamed rules": egress("{action: Allow, ports: [{port: 1}]}, {action: Allow, ports: [{port: 2}]}"),
    "a feature gate": egress("{action: Allow, l7Protocols: [{http: {}}]}"),
    "Tiers beyond the limit": "".join(custom("Tier", f"priority: {n}", f"t{n}") for n in range(201, 230)),
    "a built-in Tier": custom("Tier", "priority: 100", "securityops"),
    "a mapped exception": egress(
        "{action: Drop, to: [{ipBlock: {cidr: '::/0', except: ['::ffff:0:0/96']}}]}"
    ),
    "mapped host bits": upstream("Deny", "::ffff:0:0/64"),
}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", "config")
    Path("pods.yaml").write_text(pod("web", "", 80) + pod("db", "", 80))
    Path("expect.yaml").write_text("expect: [{from: shop/web, to: shop/db, verdict: allow}]")


def antctl(command: str, **files: str) -> int:
    for name, text in files.items():
        Path(f"{name}.yaml").write_text(text)
    return main.run(["antctl", *command.split(), "--from", "pods.yaml"])


@pytest.mark.parametrize(
    "command",
    ["what-if -f", "lint --from", "verify -f expect.yaml --from", "explain shop/web shop/db:80 --from"],
)
@pytest.mark.parametrize("message", MISTAKES)
def test_mistake_is_an_error_with_its_line(
    command: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert antctl(f"{command} new.yaml", new=MISTAKES[message]) == 1
    error = capsys.readouterr().err
    assert "new.yaml:5: " in error
    assert message in error


@pytest.mark.parametrize("name", ACCEPTED)
def test_valid_object_is_compared(name: str) -> None:
    assert antctl("what-if -f new.yaml", new=ACCEPTED[name]) in (0, 2)


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ("-f new.yaml", 0),
        ("-f pods.yaml --prune", 0),
        ("-f old.yaml", 0),
        ("--label shop/web tier=front", 1),
    ],
)
def test_a_mistake_that_remains_matters_only_if_known_objects_change(change: str, code: int) -> None:
    assert antctl(f"what-if --from old.yaml {change}", old=INVALID, new=VALID) == code


def test_exported_object_gets_a_note_until_it_changes(capsys: pytest.CaptureFixture[str]) -> None:
    exported = INVALID.replace("namespace: shop", "namespace: shop, resourceVersion: '1'")
    assert antctl("what-if --from old.yaml -f old.yaml", old=exported) == 0
    assert "names must be unique" in capsys.readouterr().err
    assert antctl("what-if --from old.yaml -f new.yaml", new=exported.replace("Drop", "Reject")) == 1
