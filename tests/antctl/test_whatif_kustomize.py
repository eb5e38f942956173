"""A kustomization is read as `kubectl apply -k` reads it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from antctl import main
from antctl.errors import CommandError
from antctl.repository.kinds import WORDS
from antctl.repository.state import of_files
from tests.antctl.test_whatif_state import POLICY
from tests.kubernetes import binaries
from tests.support.whatif import policy

pytestmark = pytest.mark.kubernetes

PLAIN = "resources: [own.yaml]"
COMPONENT = f"apiVersion: kustomize.config.k8s.io/v1alpha1\nkind: Component\n{PLAIN}"


@pytest.fixture(autouse=True)
def kubectl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", os.devnull)
    monkeypatch.setenv("PATH", f"{tmp_path}:{binaries.require('kubectl').parent}")


def write(kustomizations: dict[str, str]) -> None:
    """Create each folder with its kustomization, and with a policy of the folder's name in own.yaml."""
    for folder, text in kustomizations.items():
        Path(folder).mkdir(parents=True, exist_ok=True)
        Path(folder, "kustomization.yaml").write_text(text)
        Path(folder, "own.yaml").write_text(policy(Path(folder).name, "podSelector: {}"))


LAYOUTS = {
    "unlisted component": ({"repo": PLAIN, "repo/a": COMPONENT}, "repo"),
    "listed component": ({"repo": f"{PLAIN}\ncomponents: [a]", "repo/a": COMPONENT}, "a repo"),
    "unlisted subfolder": ({"repo": PLAIN, "repo/a": PLAIN, "repo/b": "{{ broken"}, "repo"),
    "subfolder that lists its parent": ({"repo": PLAIN, "repo/a": "resources: [..]"}, "repo"),
    "base outside": ({"repo": "resources: [../a]", "a": PLAIN, "a/b": PLAIN}, "a"),
    "component beside an overlay": ({"repo/a": PLAIN, "repo/b": COMPONENT}, "a"),
    "independent applications": ({"repo/a": PLAIN, "repo/b": PLAIN, "repo/b/c": PLAIN}, "a b"),
    "base of a base outside": (
        {"repo/a": "{namePrefix: x-, resources: [../../b]}", "b": "resources: [../repo/c]", "repo/c": PLAIN},
        "x-c",
    ),
}


@pytest.mark.parametrize(("layout", "applied"), LAYOUTS.values(), ids=list(LAYOUTS))
def test_only_listed_manifests_are_applied(layout: dict[str, str], applied: str) -> None:
    write(layout)
    assert sorted(name for _, _, name in of_files("repo").objects) == applied.split()


def test_alternative_overlays_are_not_combined() -> None:
    write({"repo/base": PLAIN, "repo/a": "resources: [../base]", "repo/b": "resources: [../base, own.yaml]"})
    with pytest.raises(CommandError, match="built by both repo/a and repo/b: name the kustomization"):
        of_files("repo")


def test_a_cycle_is_an_error() -> None:
    write({"repo/a": "resources: [../b]", "repo/b": "resources: [../a]", "repo/c": PLAIN})
    with pytest.raises(CommandError, match="cycle detected"):
        of_files("repo")


def test_a_base_that_is_no_longer_listed_does_not_pass(capsys: pytest.CaptureFixture[str]) -> None:
    write(
        {
            "old/base": PLAIN,
            "old/live": "resources: [../base, own.yaml]",
            "new/base": PLAIN,
            "new/live": PLAIN,
        }
    )
    assert main.run(["antctl", "what-if", "--from", "old", "-f", "new", "--prune"]) == 1
    assert "built by both old/live and new/base" in capsys.readouterr().err


def test_kubectl_is_preferred_to_kustomize() -> None:
    write({"repo": PLAIN})
    Path("kustomize").symlink_to("/bin/false")
    assert of_files("repo").objects


def test_a_built_rule_is_traced_to_its_file() -> None:
    patch = "{target: {name: db}, patch: '- {op: add, path: /spec/ingress/0, value: {}}'}"
    write(
        {
            "base": PLAIN,
            "live": f"{{namespace: live, namePrefix: x-, resources: [../base], patches: [{patch}]}}",
        }
    )
    Path("base/own.yaml").write_text(POLICY + policy("d", ""))
    state, key = of_files("live"), (WORDS["netpol"], "live", "x-db")
    found = [state.location(key, ("spec", "ingress", index)) for index in range(3)]
    assert found == [("base/own.yaml", line) for line in (8, 9, 11)]


def test_a_named_component_is_built_and_traced() -> None:
    write({"repo": COMPONENT})
    assert of_files("repo").location((WORDS["netpol"], "shop", "repo")) == ("repo/own.yaml", 2)
