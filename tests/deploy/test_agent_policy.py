"""The manifest of the ValidatingAdmissionPolicy that limits agents to their own nodes."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from deploy.helm.generate import DEPLOY
from lab import apply
from tests.deploy import helm
from tests.docs.pages import code
from tests.kubernetes import binaries

MANIFEST = DEPLOY / "base" / "agent-own-node.yaml"


def test_the_policy_covers_every_write_of_the_agents_roles() -> None:
    operations = {"create": "CREATE", "update": "UPDATE", "patch": "UPDATE", "delete": "DELETE"}
    not_stored = (
        "authentication.k8s.io",
        "authorization.k8s.io",
        "controlplane.antrea.io",
        "stats.antrea.io",
    )
    covered = {
        (group, resource, operation)
        for rule in apply.read([MANIFEST])[0]["spec"]["matchConstraints"]["resourceRules"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
        for operation in rule["operations"]
    }
    permitted = {
        (group, resource, operations.get(verb, verb))
        for role in apply.read(sorted(DEPLOY.rglob("access*.yaml")))
        if role["metadata"]["name"].startswith("antrea-agent")
        for rule in role.get("rules", ())
        for group in set(rule.get("apiGroups", ())).difference(not_stored)
        for resource in rule["resources"]
        for verb in set(rule["verbs"]) - {"get", "list", "watch"}
    }
    assert permitted
    assert permitted - covered == set(), f"add a rule to {MANIFEST.name}"


@pytest.mark.kubernetes
def test_manifests_for_older_versions_leave_the_policy_out(tmp_path: Path) -> None:
    [patch] = code("operations/node-identity.md", "Kubernetes before 1.30", "yaml")
    resources = yaml.safe_dump({"resources": [os.path.relpath(DEPLOY, tmp_path.resolve())]})
    (tmp_path / "kustomization.yaml").write_text(resources + patch)
    for text in (
        subprocess.check_output([binaries.require("kubectl"), "kustomize", tmp_path], text=True),
        helm.run(
            "template",
            "-n",
            "kube-system",
            helm.CHARTS / "antrea",
            "--kube-version=1.29.9-eks-1",
            "--set=crds.install=false",
        ),
    ):
        assert "kind: DaemonSet" in text
        assert "kind: ValidatingAdmissionPolicy" not in text
