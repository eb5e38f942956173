"""Changes in unusual places do not pass, and builds leave no Secret in messages or on disk."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from antctl import main
from tests.support import gitops
from tests.support.gitops import (
    CIPHERTEXT,
    URL,
    application,
    chart,
    flux,
    git_source,
    release,
)
from tests.support.repositories import document, policy, scan, subjects, write
from tests.support.waiting import wait_until
from tests.support.whatif import antrea_policy

programs = gitops.programs
pytestmark = [pytest.mark.kubernetes, pytest.mark.usefixtures("programs")]

PORT = policy("p", "ingress: [{ports: [{port: 5432}]}]")
FROM_VALUES = "chartRef: {kind: OCIRepository, name: web}, valuesFrom: [{kind: Secret, name: values}]"
ENCRYPTED_RELEASE = release(f"{FROM_VALUES}, values: {{a: '{CIPHERTEXT.format('a')}'}}") + "sops: {mac: a}"
VALUES = document("v1", "Secret", "values, namespace: shop", "stringData: {values.yaml: 'port: 5432'}")
DROP = document(
    "crd.antrea.io/v1beta1",
    "ClusterNetworkPolicy",
    "drop",
    "spec: {priority: 1, appliedTo: [{podSelector: {}}], ingress: [{action: Drop}]}",
)
STAGED = "commonMetadata: {annotations: {policy.antrea.io/enforcement: audit}}"
ASKS = '{{ define "has" }}{{ .Capabilities.APIVersions.Has "example.com/v1" }}{{ end }}'
# Each repository has a change that matters if 5432 becomes 22, or if the marked text is added.
HIDDEN_CHANGES = {
    "sealed values": {
        "a.yaml": release(FROM_VALUES)
        + document("bitnami.com/v1alpha1", "SealedSecret", "values", "spec: {encryptedData: {a: Ag5432}}")
    },
    "values of an encrypted release": {"a.yaml": ENCRYPTED_RELEASE, "values.yaml": VALUES},
    "values of a remote base": {
        "kustomization.yaml": "resources: ['https://base.invalid/a', v.yaml]",
        "v.yaml": VALUES,
    },
    "a path that a template computes": {"t/p.yaml.j2": policy("{{ name }}"), "vars/main.yaml": "port: 5432"},
    "a plugin at the root": {".git/config": f'[remote "origin"]\nurl = {URL}', "p.yaml": PORT}
    | {"c/a.yaml": application("a", "path: ., plugin: {}")},
    "a common annotation": {"c/ks.yaml": flux("a", "app", f"<<{STAGED}>>"), "app/p.yaml": DROP},
    "a manifest below a chart": chart(".") | {"k8s/p.yaml": PORT},
    "values in another folder": chart() | {"envs/prod.yaml": "app: a5432"},
    "a helper that asks the cluster": chart(
        template=f'{{{{ if eq (include "has" .) "true" }}}}\n{PORT}{{{{ end }}}}'
    )
    | {"chart/templates/_helpers.tpl": ASKS},
    "a chart's crds": chart() | {"chart/crds/p.yaml": PORT.replace("{}", "{matchLabels: {a: b}}")},
    "a kustomization beside a chart": chart("app")
    | {"c/a.yaml": application("a", "path: app"), "app/kustomization.yaml": "resources: [p.yaml]"}
    | {"app/p.yaml": PORT},
    "a suspended Kustomization": {"c/ks.yaml": flux("a", "app", "<<suspend: true>>"), "app/p.yaml": PORT},
    "an Ansible Vault file": {"a.yaml": policy("a"), "p.yaml": "$ANSIBLE_VAULT;1.1;AES256\n5432"},
    "a dot file": {"a.yaml": policy("a"), ".p.yaml": PORT},
    "a file named like an ignored folder": {"c/ks.yaml": flux("a", "app"), ".sourceignore": "test*/"}
    | {"app/test-db.yaml": PORT},
    "a ytt comment": {"a.yaml": f"#@ if port == 5432:\n{policy('a')}#@ end\n"},
    "a component named images": {"a.yaml": release(f"{FROM_VALUES}, values: {{images: {{port: 5432}}}}")},
}


@pytest.mark.parametrize("files", HIDDEN_CHANGES.values(), ids=list(HIDDEN_CHANGES))
def test_a_change_in_an_unusual_place_does_not_pass(files: dict[str, str]) -> None:
    for folder in ("old", "same"):
        write(folder, {name: re.sub("<<.*>>", "", text) for name, text in files.items()})
    write("new", {name: re.sub("<<|>>", "", text.replace("5432", "22")) for name, text in files.items()})
    words = ["antctl", "what-if", "--prune", "--from", "old", "-f"]
    assert main.run([*words, "same"]) == 0
    assert main.run([*words, "new"]) != 0


def test_a_submodule_that_is_not_checked_out_is_unknown() -> None:
    write("repo", {"c/ks.yaml": flux("a", "app"), ".gitmodules": '[submodule "app"]\n\tpath = app\n'})
    Path("repo/app").mkdir()
    assert subjects(scan("repo")) == ["app"]


def test_a_wildcard_for_paths_excludes_no_object(capsys: pytest.CaptureFixture[str]) -> None:
    write("repo", {"a.yaml": policy("latest"), "test/a.yaml": policy("b")})
    assert main.run(["antctl", "lint", "--from", "repo", "--exclude", "*test*"]) == 0
    assert "Policies: 1," in capsys.readouterr().out


def test_links_in_a_cycle_end_the_walk_of_a_chart() -> None:
    write("repo", chart())
    for name in "ab":
        Path("repo/chart", name).symlink_to(".")
    assert "chart" in subjects(scan("repo"))


def test_an_error_of_kustomize_does_not_quote_a_secret() -> None:
    write("repo", {"kustomization.yaml": "secretGenerator: [{name: a, literals: [key=private, broken]}]"})
    (unknown,) = scan("repo").unknowns
    assert ("literal sources" in unknown.text, "private" in unknown.text) == (True, False)


def test_sigterm_stops_the_build_and_deletes_its_copy() -> None:
    write(".", {"repo/kustomization.yaml": "resources: [a.yaml]", "repo/a.yaml": VALUES, "tmp/.keep": ""})
    write(".", {"bin/kubectl": "#!/bin/sh\necho $$ >started.new; mv started.new started; exec sleep 600\n"})
    Path("bin/kubectl").chmod(0o755)
    environment = os.environ | {
        "PATH": f"{Path('bin').resolve()}:{os.defpath}",
        "TMPDIR": os.path.abspath("tmp"),
    }
    command = [Path(sys.executable).with_name("antctl"), "lint", "--from", "repo"]
    with subprocess.Popen(command, env=environment) as process:
        wait_until(Path("started").exists, "the build runs")
        process.send_signal(signal.SIGTERM)
        assert process.wait() == 130
    assert os.listdir("tmp") == [".keep"]
    assert not Path("/proc", Path("started").read_text().strip()).exists()


def test_a_root_path_may_be_this_repository_if_no_remote_tells() -> None:
    deployer = flux("a", "./", source="sourceRef: {kind: GitRepository, name: repo}")
    for folder, text in (("old", PORT), ("new", policy("p"))):
        write(folder, {"c/ks.yaml": git_source(name="repo") + deployer, "p.yaml": text})
    assert main.run(["antctl", "what-if", "--prune", "--from", "old/c", "-f", "new/c"]) == 1


@pytest.mark.parametrize("command", ["lint --from repo", "what-if --from pods.yaml -f repo"])
@pytest.mark.parametrize("value", ["hunter2", "it is a 'password'"])
def test_an_invalid_field_does_not_quote_a_value_from_a_secret(
    command: str, value: str, capsys: pytest.CaptureFixture[str]
) -> None:
    write("repo", with_secret_cidr(value, policy("p", "ingress: [{from: [{ipBlock: {cidr: '${NET}'}}]}]")))
    write(".", {"pods.yaml": PORT})
    assert main.run(["antctl", *command.split()]) == 1
    error = capsys.readouterr().err
    assert "invalid ipBlock" in error
    assert ("${NET}" in error, value[:7] in error) == (True, False)


def test_notes_about_an_unchanged_policy_do_not_quote_a_value_from_a_secret(
    capsys: pytest.CaptureFixture[str],
) -> None:
    invalid = antrea_policy("p", "ingress: [{action: Drop, from: [{ipBlock: {cidr: '${NET}'}}]}]")
    write("repo", with_secret_cidr("hunter2", invalid))
    main.run(["antctl", "what-if", "--from", "repo", "-f", "repo", "--prune"])
    output = "".join(capsys.readouterr())
    assert ("${NET}" in output, "hunter2" in output) == (True, False)


def with_secret_cidr(value: str, manifest: str) -> dict[str, str]:
    return {
        "c/ks.yaml": flux("a", "app", "postBuild: {substituteFrom: [{kind: Secret, name: s}]}"),
        "c/s.yaml": document("v1", "Secret", "s, namespace: flux-system", f'stringData: {{NET: "{value}"}}'),
        "app/a.yaml": manifest,
    }
