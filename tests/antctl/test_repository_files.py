"""The reader tells manifests from unrelated files, and reports the files that it cannot read."""

from __future__ import annotations

import tarfile
from pathlib import Path

import pytest

from antctl.errors import CommandError
from antctl.repository import reader
from antctl.repository.unknowns import Hides
from antctl.repository.variables import Variables
from tests.support.repositories import document, names, policy, scan, subjects, versions, write

GOOD = {"good.yaml": policy("good")}
ENCRYPTED = "'ENC[AES256_GCM,data:abc,type:str]'"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


UNRELATED = {
    ".github/workflows/a.yaml": "on: push\njobs: {a: {steps: [{with: {kind: a}}]}}",
    "Taskfile.yaml": "version: 3\ntasks:\n  a:\n    cmd: {{.A}} b",
    "talos.yaml": "version: v1alpha1\nmachine: {}\n---\napiVersion: v1alpha1\nkind: HostnameConfig",
    "talos.yaml.j2": "apiVersion: v1alpha1\nkind: HostnameConfig\nhostname: {{ name }}",
    "talos.sops.yaml": f"cluster: {{id: {ENCRYPTED}}}\nsops: {{}}",
    "playbook.yaml": "- hosts: all\n  vars:\n    a: !vault abc",
    "values.yaml": "metadata: {name: a}\nspec: {replicas: 1}",
    "prod.yaml": "replicas: 1\nspec: {a: b}",
    "datasource.yaml": "apiVersion: 1\ndatasources: []",
    "tsconfig.json": '{\n  // a comment\n  "a": [1, /* b */ 2]\n}',
    "dns.tf": 'resource "dns_record" "a" {}',
    "s.yaml": f"{{apiVersion: {ENCRYPTED}, kind: {ENCRYPTED}, data: {{a: {ENCRYPTED}}}, sops: {{}}}}",
}


@pytest.mark.parametrize("name", UNRELATED)
def test_an_unrelated_file_is_no_error(name: str) -> None:
    found = scan(write("repo", GOOD | {name: UNRELATED[name]}))
    assert (names(found), found.unknowns) == (["good"], [])


# The text, what it hides, and whether it is invalid.
UNREADABLE = {
    "broken.yaml": (policy("a") + "{{", Hides.ANYTHING, True),
    "broken-configmap.yaml": (document("v1", "ConfigMap", "a", "{{"), Hides.NOTHING, True),
    "no-kind.yaml": (policy("a").replace("kind: NetworkPolicy", ""), Hides.ANYTHING, True),
    "no-version.yaml": (policy("a").replace("apiVersion", "#"), Hides.ANYTHING, True),
    "git-crypt.yaml": ("\0GITCRYPT\0abc", Hides.ANYTHING, False),
    "git-crypt-like-utf-16.yaml": ("\0GITCRYPT\0abcd", Hides.ANYTHING, False),
    "encoded.yaml": ("abc=", Hides.ANYTHING, False),
    "lfs.yaml": ("version https://git-lfs.github.com/spec/v1\noid sha256:abc", Hides.ANYTHING, False),
    "whole.sops.yaml": (f"{{data: {ENCRYPTED}, sops: {{}}}}", Hides.ANYTHING, False),
    "a.yaml.gpg": ("abc", Hides.ANYTHING, False),
    "a.jsonnet": ("{}", Hides.ANYTHING, False),
    "a.cue": ("a: 1", Hides.ANYTHING, False),
    "helmfile.yaml": ("releases: []", Hides.ANYTHING, False),
    "a.yaml.j2": (policy("{{ name }}"), Hides.ANYTHING, False),
    "role/templates/a.yaml": ("{% if a %}\n" + policy("a"), Hides.ANYTHING, False),
    "main.tf": ('resource "helm_release" "a" {}', Hides.ANYTHING, False),
}


@pytest.mark.parametrize("name", UNREADABLE)
def test_an_unreadable_file_is_unknown(name: str) -> None:
    text, hides, invalid = UNREADABLE[name]
    found = scan(write("repo", GOOD | {name: text}))
    assert names(found) == ["good"]
    assert [(each.subject, each.hides, each.invalid) for each in found.unknowns] == [(name, hides, invalid)]
    assert versions(scan(write("same", GOOD | {name: text, "README.md": "a"}))) == versions(found)
    edited = text.replace("abc", "abd") if "abc" in text else f"{text}\nmore: 1"
    assert versions(scan(write("edited", GOOD | {name: edited}))) != versions(found)
    assert scan("repo", excluded=(name,)).unknowns == []


def test_an_encrypted_policy_and_a_packaged_chart_are_unknown() -> None:
    write("repo", {"a.yaml": policy("a", f"ingress: {ENCRYPTED}") + "sops: {}"})
    with tarfile.open("repo/web.tgz", "w:gz") as archive:
        archive.addfile(tarfile.TarInfo("web/Chart.yaml"))
    assert subjects(scan("repo")) == ["NetworkPolicy/a", "web.tgz"]


def test_a_template_changes_with_what_it_imports() -> None:
    files = {"app/a.jsonnet": "import '../data/ports.json'"}
    old, new = (
        versions(scan(write(port, files | {"data/ports.json": f"[{port}]"}))) for port in ("80", "81")
    )
    assert old != new


def test_read_reports_all_errors() -> None:
    write("repo", GOOD | {"a.yaml": "{{", "b.yaml": "{{"})
    with pytest.raises(CommandError, match=r"repo/a\.yaml .*\nrepo/b\.yaml "):
        reader.read("repo")


def test_given_variables_apply_to_plain_files() -> None:
    write("repo", {"a.yaml": policy("'${A}-${B}'")})
    assert names(scan("repo", variables={"A": "a"})) == ["a-${B}"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("${A}-$A-$${A}", "web.example-$A-${A}"),
        ("${B:=b}${B:-${A}}${B}", "bweb.example"),
        ("${A:4:2}${A:9}", "exle"),
        ("${A/./-}", "web-example"),
        ("${A^^}", "WEB.EXAMPLE"),
        ("${A@1234}", "${A@1234}"),
    ],
)
def test_variables_have_the_syntax_of_flux(text: str, expected: str) -> None:
    written = {"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": text}}
    assert Variables({"A": "web.example"}, None).apply(written)["data"]["a"] == expected
