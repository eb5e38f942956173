"""A repository is read as Flux, Argo CD, kustomize and Helm deploy it, and the rest is unknown."""

from __future__ import annotations

import socket
import subprocess
from pathlib import Path

import pytest
import yaml

from antctl import main
from antctl.repository.sources import place
from antctl.repository.unknowns import Hides
from tests.support import gitops
from tests.support.gitops import (
    CIPHERTEXT,
    OURS,
    URL,
    application,
    chart,
    flux,
    git_source,
    release,
    secret,
    settings,
)
from tests.support.repositories import document, names, policy, scan, subjects, versions, write

programs = gitops.programs
pytestmark = [pytest.mark.kubernetes, pytest.mark.usefixtures("programs")]

APP = {"app/a.yaml": policy("a")}
FROM_SETTINGS = "postBuild: {substituteFrom: [{kind: ConfigMap, name: settings}]}"
FROM_SECRETS = "postBuild: {substituteFrom: [{kind: Secret, name: secrets}]}"
COMPONENT = "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, resources: [c.yaml]}"
RENAME = "{target: {kind: NetworkPolicy}, patch: '- {op: replace, path: /metadata/name, value: patched}'}"
CHILDREN = "{target: {kind: Kustomization}, patch: '- {op: add, path: /spec/targetNamespace, value: shop}'}"
LOCAL_CHART = "chart: {spec: {chart: ./chart, sourceRef: {kind: GitRepository, name: flux-system}}}"
ARTIFACTS = """spec:
  sources: [{alias: git, kind: GitRepository, name: flux-system}]
  artifacts: [{name: apps, copy: [{from: "@git/apps/prod/**", to: "@artifact/prod/"}]}]"""


def application_set(generator: str, name: str, path: str) -> str:
    source = f"{{repoURL: '{URL}', path: '{path}'}}"
    template = (
        f"{{metadata: {{name: '{name}'}}, spec: {{source: {source}, destination: {{namespace: '{name}'}}}}}}"
    )
    return document(
        "argoproj.io/v1alpha1",
        "ApplicationSet",
        "all",
        f"spec: {{generators: [{generator}], template: {template}}}",
    )


DEPLOYED = {
    "generated kustomization": (
        {
            "c/ks.yaml": flux("a", "./app", "targetNamespace: shop, namePrefix: x-, nameSuffix: -y"),
            **APP,
            "app/values.yaml": "replicas: 1",
            "app/sub/kustomization.yaml": "resources: [b.yaml]",
            "app/sub/b.yaml": policy("b"),
            "app/sub/unlisted.yaml": policy("unlisted"),
        },
        "shop/x-a-y shop/x-b-y",
    ),
    "ignored file": (
        {"c/ks.yaml": flux("a", "app", "components: [../part]"), **APP, ".sourceignore": "/app/*\n!b.yaml"}
        | {"app/b.yaml": policy("b"), "part/kustomization.yaml": COMPONENT, "part/c.yaml": policy("c")},
        "b c",
    ),
    "patch": ({"c/ks.yaml": flux("a", "app", f"patches: [{RENAME}]"), **APP}, "patched"),
    "parent patches its child": (
        {"z/ks.yaml": flux("all", "apps", f"patches: [{CHILDREN}]"), "apps/ks.yaml": flux("a", "app"), **APP},
        "shop/a",
    ),
    "flux-system lists itself": (
        {
            "c/flux-system/kustomization.yaml": "resources: [sync.yaml]",
            "c/flux-system/sync.yaml": git_source() + flux("flux-system", "./c"),
            "c/apps.yaml": flux("a", "app"),
            "c/more/b.yaml": policy("b"),
            **APP,
        },
        "a b",
    ),
    "cycle": ({"a/ks.yaml": flux("b", "b") + policy("a"), "b/ks.yaml": flux("a", "a") + policy("b")}, "a b"),
    "variables from a later Kustomization": (
        {
            "c/ks.yaml": flux("a", "app", FROM_SETTINGS) + flux("b", "more"),
            "more/ks.yaml": flux("c", "config"),
            "config/settings.yaml": settings("web"),
            "app/a.yaml": policy("'${APP}-${UNSET:=b}${EMPTY}'"),
        },
        "web-b",
    ),
    "generated artifact": (
        {
            "c/ks.yaml": flux("a", "./prod", source="sourceRef: {kind: ExternalArtifact, name: apps}")
            + document("source.extensions.fluxcd.io/v1beta1", "ArtifactGenerator", "g", ARTIFACTS),
            "apps/prod/a.yaml": policy("a"),
        },
        "a",
    ),
    "HelmRelease": ({"r.yaml": release(f"{LOCAL_CHART}, values: {{app: db}}"), **chart()}, "shop/web-db"),
    "post renderer": (
        {
            "r.yaml": release(f"{LOCAL_CHART}, postRenderers: [{{kustomize: {{patches: [{RENAME}]}}}}]"),
            **chart(),
        },
        "shop/patched",
    ),
    "chart alone": (chart(), "web-default"),
    "local dependency": (
        chart("common")
        | {
            "top/Chart.yaml": "{apiVersion: v2, name: top, version: 1.0.0, dependencies: "
            "[{name: web, version: 1.0.0, repository: 'file://../common'}]}"
        },
        "top-default",
    ),
    "helmCharts": (
        {
            "kustomization.yaml": "namespace: shop\n"
            "helmCharts: [{name: web, releaseName: r, valuesInline: {app: db}}]"
        }
        | chart("charts/web"),
        "shop/r-db",
    ),
    "directory": (
        {"c/a.yaml": application("a", "path: app"), **APP, "app/b.yaml": policy("b, namespace: own")},
        "own/b shop/a",
    ),
    "recursive directory": (
        {"c/a.yaml": application("a", "path: app, directory: {recurse: true, exclude: '{a,c}.yaml'}"), **APP}
        | {"app/sub/b.yaml": policy("b")},
        "shop/b",
    ),
    "kustomize options": (
        {"c/a.yaml": application("a", "path: app, kustomize: {namePrefix: x-, namespace: own}"), **APP}
        | {"app/kustomization.yaml": "resources: [a.yaml]"},
        "own/x-a",
    ),
    "Helm parameters": (
        {
            "c/a.yaml": application("a", "path: chart, helm: {valueFiles: [prod.yaml]}")
            + application("b", "path: chart, helm: {values: 'app: text'}")
            + application(
                "c", "path: chart, helm: {values: 'app: x', parameters: [{name: app, value: set}]}"
            ),
            "chart/prod.yaml": "app: file",
            **chart(),
        },
        "shop/a-file shop/b-text shop/c-set",
    ),
    "values of another source": (
        {
            "c/a.yaml": application("a", "path: chart, helm: {valueFiles: [$values/prod.yaml]}")
            .replace("source: ", f"sources: [{{repoURL: '{URL}', ref: values}}, ")
            .replace(", destination", "], destination"),
            "prod.yaml": "app: file",
            **chart(),
        },
        "shop/a-file",
    ),
    "app of apps": (
        {
            "apps/root.yaml": application("root", "path: apps"),
            "apps/a.yaml": application("a", "path: app"),
            **APP,
        },
        "shop/a",
    ),
    "list generator": (
        {"c/s.yaml": application_set("{list: {elements: [{x: one}, {x: two}]}}", "{{ .x }}", "app"), **APP},
        "one/a two/a",
    ),
    "git generator": (
        {
            "c/s.yaml": application_set(
                f"{{git: {{repoURL: '{URL}', directories: [{{path: 'apps/*'}}]}}}}",
                "{{path.basename}}",
                "{{path}}",
            ),
            "apps/one/a.yaml": policy("a"),
            "apps/two/b.yaml": policy("b"),
        },
        "one/a two/b",
    ),
    "encrypted Secrets": (
        {
            "kustomization.yaml": "{namespace: shop, resources: [a.yaml, s.yaml], generators: [ksops.yaml]}",
            "a.yaml": policy("a"),
            "s.yaml": secret("a")
            .replace("Secret", f"'{CIPHERTEXT.format('k')}'")
            .replace("v1", f"'{CIPHERTEXT.format('v')}'"),
            "ksops.yaml": document("viaduct.ai/v1", "ksops", "g", "files: [t.yaml]"),
            "t.yaml": secret("b"),
        },
        "shop/a",
    ),
}


@pytest.mark.parametrize(("files", "expected"), DEPLOYED.values(), ids=list(DEPLOYED))
def test_local_paths_are_read_as_deployed(files: dict[str, str], expected: str) -> None:
    write("repo", files)
    before = sorted(Path().rglob("*"))
    found = scan("repo")
    assert [each.sentence for each in found.unknowns] == []
    assert names(found) == expected.split()
    assert sorted(Path().rglob("*")) == before, "nothing is written"


def test_variables_have_types_an_opt_out_and_a_line() -> None:
    ports = "ingress: [{ports: [{port: '${PORT}'}]}]"
    disabled = "b, annotations: {kustomize.toolkit.fluxcd.io/substitute: disabled}"
    more = "postBuild: {substitute: {PORT: '80'}}, commonMetadata: {labels: {team: a}}"
    write(
        "repo",
        {"c/ks.yaml": flux("a", "app", more), "app/a.yaml": policy("a", ports) + policy(disabled, ports)},
    )
    for variables, port in (({}, 80), ({"PORT": "81"}, 81)):
        (source, first), (_, second) = scan("repo", variables=variables).manifests
        assert [each["spec"]["ingress"][0]["ports"][0]["port"] for each in (first, second)] == [
            port,
            "${PORT}",
        ]
    assert first["metadata"]["labels"] == {"team": "a"}
    assert place(source, ["spec"]) == "repo/app/a.yaml:5"


def test_an_unknown_variable_changes_with_its_ciphertext() -> None:
    files = {"c/ks.yaml": flux("a", "app", FROM_SECRETS), "app/a.yaml": policy("'${APP}'")}
    assert names(scan(write("missing", files))) == ["${APP}"]
    one, same, other = (
        names(scan(write(folder, files | {"c/s.yaml": secret(folder[0])}))) for folder in ("a1", "a2", "b")
    )
    assert one == same != other
    assert one[0].startswith("${APP@")


REMOTE_CHART = "chart: {spec: {chart: web, version: 1.0.0, sourceRef: {kind: HelmRepository, name: r}}}"
VALUES = "values: {port: 80, image: {tag: one}}, interval: 1h"
OCI = document("source.toolkit.fluxcd.io/v1", "OCIRepository", "r", "spec: {ref: {tag: 1.0.0}, interval: 1h}")
UNLISTED = {"kustomization.yaml": "resources: [ks.yaml]", **APP}
# The files, the subject of their unknown, and texts whose replacement must change it.
HIDDEN = {
    "remote chart": (
        {"r.yaml": release(f"{REMOTE_CHART}, {VALUES}")},
        "HelmRelease/shop/web",
        ["1.0.0", "80"],
    ),
    "OCI chart": (
        {"r.yaml": release("chartRef: {kind: OCIRepository, name: r}") + OCI},
        "HelmRelease/shop/web",
        ["1.0.0"],
    ),
    "generated values": (
        {
            "kustomization.yaml": "{resources: [r.yaml], configurations: [names.yaml], namespace: shop, "
            "configMapGenerator: [{name: v, files: [values.yaml]}]}",
            "names.yaml": "nameReference: [{kind: ConfigMap, fieldSpecs: [{path: spec/valuesFrom/name}]}]",
            "values.yaml": "{port: 80, image: {tag: one}}",
            "r.yaml": release(f"{REMOTE_CHART}, valuesFrom: [{{kind: ConfigMap, name: v}}]"),
        },
        "HelmRelease/shop/web",
        ["80"],
    ),
    "remote chart with local values": (
        {
            "a.yaml": application("a", "chart: web, helm: {valueFiles: [$v/env/prod.yaml]}"),
            "env/prod.yaml": "{port: 80, image: {tag: one}}",
        },
        "Application/argocd/a",
        ["80"],
    ),
    "k3s": (
        {
            "a.yaml": document(
                "helm.cattle.io/v1", "HelmChart", "a", "spec: {valuesContent: '{a: 80, tag: one}'}"
            )
        },
        "HelmChart/a",
        ["80"],
    ),
    "pinned tag": (
        {"ks.yaml": flux("a", "app") + git_source("ref: {tag: 1.0.0}"), **UNLISTED},
        "Kustomization/flux-system/a",
        ["1.0.0"],
    ),
    "pinned commit": (
        {"ks.yaml": application("a", "path: app, targetRevision: abc8080"), **UNLISTED},
        "Application/argocd/a",
        ["80"],
    ),
    "root of another repository": (
        {"ks.yaml": flux("a", "./", source=OURS.replace("flux-system", "b")) + git_source(name="b")}
        | {".git/config": '[remote "origin"]\nurl = https://git.example.com/ours'},
        "Kustomization/flux-system/a",
        ["team/"],
    ),
    "artifact of this repository": (
        {"ks.yaml": flux("a", "app", source="sourceRef: {kind: OCIRepository, name: r}"), **UNLISTED},
        "Kustomization/flux-system/a",
        ["podSelector"],
    ),
    "other generator": (
        {"ks.yaml": application_set("{clusters: {}}", "{{name}}", "{{name}}"), **UNLISTED},
        "ApplicationSet/all",
        ["podSelector"],
    ),
    "plugin": (
        {"c/a.yaml": application("a", "path: app, plugin: {}"), **APP},
        "Application/argocd/a",
        ["podSelector"],
    ),
    "failed build": (
        {"ks.yaml": flux("a", "app"), **UNLISTED, "kustomization.yaml": "resources: [ks.yaml, missing.yaml]"},
        "kustomization.yaml",
        ["podSelector"],
    ),
    "remote base": (
        {
            "kustomization.yaml": "{resources: ['https://base.invalid/a?ref=1.0.0'], namespace: shop, "
            "images: [{name: a, newTag: one}]}"
        },
        "https://base.invalid/a",
        ["1.0.0", "shop"],
    ),
    "missing dependency": (
        chart()
        | {
            "chart/Chart.yaml": "{apiVersion: v2, name: a, version: 1.1.1, dependencies: "
            "[{name: b, version: 1.0.0, repository: 'https://charts.invalid'}]}"
        },
        "chart",
        ["1.0.0", "default", "podSelector"],
    ),
    "other values of a chart": (chart() | {"chart/prod.yaml": "port: 80"}, "chart/Chart.yaml", ["80"]),
    "chart that asks the cluster": (
        chart(template='{{ if .Capabilities.APIVersions.Has "a/v1" }}\n' + policy("a") + "{{ end }}"),
        "chart",
        ["podSelector"],
    ),
    "undeployed": (
        {"c/ks.yaml": flux("a", "app"), **APP, "other/b.yaml": policy("b80"), "other/s.yaml": settings("a")},
        "other/b.yaml",
        ["80"],
    ),
}


@pytest.mark.parametrize(("files", "subject", "deciding"), HIDDEN.values(), ids=list(HIDDEN))
def test_an_unknown_changes_only_with_what_it_hides(
    files: dict[str, str], subject: str, deciding: list[str]
) -> None:
    found = scan(write("old", files))
    assert (
        subjects(found)
        == [each.subject for each in found.unknowns if each.hides is Hides.ANYTHING]
        == [subject]
    )
    harmless = {
        name: text.replace(": one", ": two").replace("1h", "2h") + "\n# a comment" * ("templates" not in name)
        for name, text in files.items()
    }
    harmless |= {str(Path(name).with_name("README.md")): "text" for name in files if "templates" not in name}
    assert versions(scan(write("elsewhere/new", harmless))) == versions(found)
    for number, text in enumerate(deciding):
        edited = {name: each.replace(text, f"{text}1") for name, each in files.items()}
        assert versions(scan(write(f"edited{number}", edited))) != versions(found), text
    assert scan("old", excluded=(subject,)).unknowns == []


def test_nothing_is_downloaded() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        top = {
            "Resources": ["a.yaml", "base", f"{url}/a.yaml"],
            "patches": [{"path": f"{url}/patch"}],
            "configMapGenerator": [{"name": "a", "files": [f"key={url}/file"]}],
            "transformers": ["t.yaml"],
            "helmCharts": [{"name": "remote", "repo": url}],
        }
        files = {
            "k/kustomization.yaml": yaml.safe_dump(top),
            "k/a.yaml": policy("a"),
            "k/t.yaml": document("builtin", "PatchTransformer", "t", f"path: {url}/transformer"),
            "k/base/kustomization.yaml": f"resources: ['{url}/team/repo.git//base?ref=main']",
            "chart/values.schema.json": f'{{"$ref": "{url}/schema"}}',
        }
        found = scan(write("repo", files | chart()))
        with pytest.raises(BlockingIOError):
            server.accept()
    assert names(found) == ["a", "web-default"]
    assert [each.invalid for each in found.unknowns] == [False] * 6


def test_no_path_leads_out_of_the_repository() -> None:
    write("outside", {"kustomization.yaml": "resources: [a.yaml]", "a.yaml": policy("outside")})
    files = {
        ".git/config": "",
        "c/ks.yaml": git_source() + flux("a", "app") + flux("b", "../outside") + flux("c", "link"),
        "app/kustomization.yaml": "resources: [a.yaml, ../../outside, b.yaml]",
    }
    write("repo", files | APP | chart())
    Path("repo/link").symlink_to("../outside")
    for link in ("repo/app/b.yaml", "repo/chart/templates/b.yaml"):
        Path(link).symlink_to(Path("outside/a.yaml").resolve())
    found = scan("repo")
    assert names(found) == ["a"]
    expected = "../../outside Kustomization/flux-system/b Kustomization/flux-system/c b.yaml chart link"
    assert subjects(found) == expected.split()


def test_git_remotes_decide_whether_a_source_is_this_repository() -> None:
    write("repo", {"c/ks.yaml": flux("a", "app") + git_source(), **APP})
    notes: list[str] = []
    assert names(scan("repo", notes=notes)) == ["a"]
    assert "assumed that git.example.com/team/repo is this repository" in notes[0]
    for command in ("init -q", "remote add origin git@git.example.com:team/other.git"):
        subprocess.run(["git", "-C", "repo", *command.split()], check=True)
    assert subjects(scan("repo")) == ["Kustomization/flux-system/a"]
    subprocess.run(
        ["git", "-C", "repo", "remote", "add", "up", "git@git.example.com:team/repo.git"], check=True
    )
    assert names(scan("repo", notes=(notes := []))) == ["a"]
    assert notes == []


def test_a_copy_inside_a_repository_is_its_own_root() -> None:
    files = {"c/ks.yaml": flux("a", "app"), **APP}
    write("repo", files | {".git/config": ""})
    write("repo/old", files | {"app/a.yaml": policy("old")})
    assert (names(scan("repo/old/c")), names(scan("repo/c"))) == (["old"], ["a"])


def clusters(**values: str) -> dict[str, str]:
    files = {
        f"clusters/{name}/ks.yaml": flux("a", "app", FROM_SETTINGS) + settings(each)
        for name, each in values.items()
    }
    return files | {"app/a.yaml": policy("'${APP}'") + release(f"{REMOTE_CHART}, values: {{a: '${{APP}}'}}")}


def test_clusters_are_kept_apart() -> None:
    write("repo", clusters(prod="one", staging="two", test="two"))
    found = [
        (source.subfolder, each["metadata"]["name"])
        for source, each in scan("repo").manifests
        if "spec" in each
    ]
    assert found == [("clusters/prod", "one"), ("clusters/staging", "two"), ("clusters/test", "two")]
    assert names(scan("repo/clusters/prod")) == ["one"]
    write("new", clusters(prod="one", staging="one", test="two"))
    assert versions(scan("new")) != versions(scan("repo"))


def test_destinations_and_branches_are_kept_apart() -> None:
    others = application("b", "path: app", "name: far") + application("c", "path: app, targetRevision: dev")
    write("repo", {"c/a.yaml": application("a", "path: app") + others, **APP})
    assert [source.subfolder for source, _ in scan("repo").manifests] == ["c", "c@far", "c@dev"]


def test_an_undeployed_folder_counts_if_it_is_named() -> None:
    write("repo", {"c/ks.yaml": flux("a", "app"), **APP, "other/b.yaml": policy("b")})
    found = scan("repo", "repo/other")
    assert (names(found), found.unknowns) == (["a", "b"], [])


def test_a_removed_kustomization_does_not_pass() -> None:
    files = {
        **APP,
        "other/kustomization.yaml": "resources: [b.yaml]",
        "other/b.yaml": policy("b, namespace: shop"),
    }
    write("old", files | {"c/ks.yaml": flux("a", "app") + flux("b", "other")})
    write("new", files | {"c/ks.yaml": flux("a", "app")})
    assert (names(scan("new")), subjects(scan("new"))) == (["a"], ["other"])
    assert main.run(["antctl", "what-if", "--from", "old", "-f", "new", "--prune"]) != 0


@pytest.mark.parametrize("pattern", ["app", "app/b.yaml", "app/kustomization.yaml"])
def test_exclusions_apply_to_followed_paths(pattern: str) -> None:
    files = {"c/ks.yaml": flux("a", "app") + policy("c"), "app/kustomization.yaml": "resources: [b.yaml]"}
    write("repo", files | {"app/b.yaml": policy("b")})
    for path in ("repo", "repo/c"):
        found = scan(path, excluded=(pattern,), notes=(notes := []))
        assert (names(found), found.unknowns) == (["c"], [])
        assert notes[-1].startswith("excluded ")


def test_a_broken_resource_does_not_hide_the_others() -> None:
    files = {"kustomization.yaml": "resources: [a.yaml, b.yaml, c.yaml]", "a.yaml": policy("a")}
    found = scan(write("repo", files | {"b.yaml": policy("b") + "{{", "c.yaml": settings("a") + "{{"}))
    assert names(found) == ["a"]
    assert [(each.subject, each.hides, each.invalid) for each in found.unknowns] == [
        ("b.yaml", Hides.ANYTHING, True),
        ("c.yaml", Hides.NOTHING, True),
    ]


def test_a_broken_kustomization_below_a_generated_one_covers_the_whole_folder() -> None:
    files = {"c/ks.yaml": flux("a", "app"), "app/sub/kustomization.yaml": "{{"}
    old, new = (dict(versions(scan(write(name, files | {"app/a.yaml": policy(name)})))) for name in "ab")
    assert old["app"] != new["app"]


def test_a_missing_path_is_invalid_only_if_its_object_is_deployed() -> None:
    write("repo", {"c/ks.yaml": git_source() + flux("a", "app"), "app/ks.yaml": flux("b", "gone")})
    write("repo", {"archive/ks.yaml": flux("c", "gone")})
    found = {each.subject[-1]: each.invalid for each in scan("repo").unknowns}
    assert found == {"b": True, "c": False}


def test_random_values_of_a_chart_are_variables() -> None:
    write(
        "repo", chart(template=policy("'a{{ randAlpha 20 | lower }}', namespace: {{ .Release.Namespace }}"))
    )
    assert names(scan("repo")) == ["${RANDOM}"]


def test_a_missing_program_is_unknown_but_not_invalid(monkeypatch: pytest.MonkeyPatch) -> None:
    write("repo", chart() | {"k/kustomization.yaml": "resources: [a.yaml]", "k/a.yaml": policy("a")})
    monkeypatch.setenv("PATH", "")
    found = scan("repo")
    assert subjects(found) == ["chart", "k/kustomization.yaml"]
    assert not any(each.invalid for each in found.unknowns)


def test_removing_the_last_kustomization_does_not_pass(capsys: pytest.CaptureFixture[str]) -> None:
    write("old", {"cluster/apps.yaml": flux("apps", "./apps"), "apps/p.yaml": policy("p")})
    write("new", {"apps/p.yaml": policy("p")})
    assert main.run(["antctl", "what-if", "--from", "old", "-f", "new", "--prune"]) == 1
    assert "was deployed by Kustomization/flux-system/apps" in capsys.readouterr().err


def test_an_entry_point_of_flux_may_list_files_of_other_folders() -> None:
    files = {"cluster/kustomization.yaml": "resources: [../base/a.yaml]", "apps/p.yaml": policy("p")}
    assert names(scan(write("flux", files | {"base/a.yaml": flux("apps", "./apps")}))) == ["p"]
    patched = {"cluster/kustomization.yaml": "{resources: [a.yaml], patches: [{path: ../base/patch.yaml}]}"}
    patched |= {"cluster/a.yaml": flux("apps", "./none"), "base/patch.yaml": flux("apps", "./apps")}
    assert names(scan(write("patched", files | patched))) == ["p"]
    (unknown,) = scan(write("kubectl", files | {"base/a.yaml": policy("q")}) + "/cluster").unknowns
    assert unknown.invalid


def test_a_matrix_combines_two_generators() -> None:
    teams = "{list: {elements: [{team: a}, {team: b}]}}"
    folders = f"{{git: {{repoURL: '{URL}', directories: [{{path: 'apps/{{{{team}}}}/*'}}]}}}}"
    source = f"source: {{repoURL: '{URL}', path: '{{{{path}}}}'}}, destination: {{namespace: '{{{{team}}}}'}}"
    template = f"{{metadata: {{name: '{{{{team}}}}-{{{{path.basename}}}}'}}, spec: {{{source}}}}}"
    spec = f"spec: {{generators: [{{matrix: {{generators: [{teams}, {folders}]}}}}], template: {template}}}"
    files = {f"apps/{path}/p.yaml": policy(path[-1]) for path in ("a/x", "a/w", "b/z")}
    files["root/set.yaml"] = document("argoproj.io/v1alpha1", "ApplicationSet", "all", spec)
    found = scan(write("repo", files))
    assert (names(found), found.unknowns) == (["a/w", "a/x", "b/z"], [])


def test_excluding_a_kind_of_deployer_keeps_what_it_deploys_from_this_repository() -> None:
    elsewhere = flux("b", "remote", source="sourceRef: {kind: OCIRepository, name: other}")
    write("repo", {"c/ks.yaml": flux("a", "app") + elsewhere, "app/p.yaml": policy("p")})
    assert subjects(scan("repo")) == ["Kustomization/flux-system/b"]
    found = scan("repo", excluded=("Kustomization/*",))
    assert (names(found), found.unknowns) == (["p"], [])


def test_the_output_of_an_excluded_chart_needs_its_namespace() -> None:
    write("repo", {"web.yaml": release("chartRef: {kind: OCIRepository, name: web}")})
    write("rendered", {"web.yaml": policy("p")})
    assert subjects(scan("repo", "rendered", excluded=("HelmRelease",))) == ["NetworkPolicy/p"]
    write("rendered", {"kustomization.yaml": "{namespace: shop, resources: [web.yaml]}"})
    assert subjects(scan("repo", "rendered", excluded=("HelmRelease",))) == []


def test_a_given_variable_does_not_hide_a_change_to_its_value(capsys: pytest.CaptureFixture[str]) -> None:
    for folder in ("old", "new"):
        deployer = flux("a", "app", f"postBuild: {{substitute: {{APP: {folder}}}}}")
        write(folder, {"c/ks.yaml": deployer, "app/p.yaml": policy("p")})
    words = ["antctl", "what-if", "--prune", "--var", "APP=web", "--from", "old", "-f"]
    assert (main.run([*words, "old"]), main.run([*words, "new"])) == (0, 1)
    assert "--exclude Variable/APP" in capsys.readouterr().err


def test_argo_cd_does_not_apply_a_skipped_manifest() -> None:
    skipped = policy("b, annotations: {argocd.argoproj.io/hook: Skip}")
    write("repo", {"c/a.yaml": application("a", "path: app"), "app/p.yaml": policy("a") + skipped})
    assert names(scan("repo")) == ["shop/a"]
