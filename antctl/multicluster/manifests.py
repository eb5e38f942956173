"""Render deploy/multicluster/templates, which are the source of the kustomize manifests and the chart."""

from __future__ import annotations

import json
from string import Template

from antctl.kube import manifests
from antctl.kube.client import Object
from apis.multicluster import names
from runtime import userfiles

DIRECTORY = manifests.DEPLOY / "multicluster"
CONFIG_MAP, CONFIG_FILE = "antrea-mc-controller-config", "controller_manager_config.yaml"
ROLES = {"leader": ("leader",), "member": ("member",), "both": ("leader", "member")}
_CRDS = {"leader": ("common", "leader"), "member": ("common", "member", "mcs")}


def template(role: str) -> str:
    """Return a role's objects as YAML, with placeholders and without CRDs."""
    paths = (DIRECTORY / "templates" / f"{part}.yaml" for part in (*ROLES[role], "controller"))
    return "---\n".join(path.read_text(encoding="utf-8") for path in paths)


def substitute(text: str, role: str, namespace: str = "", leader_namespace: str = "") -> str:
    """Replace the placeholders. Each Namespace must be a DNS label, or empty for its default."""
    namespace = namespace or (names.LEADER_NAMESPACE if role == "leader" else names.MEMBER_NAMESPACE)
    leader_namespace = namespace if role == "leader" else leader_namespace or names.LEADER_NAMESPACE
    return Template(text).substitute(ROLE=role, NAMESPACE=namespace, LEADER_NAMESPACE=leader_namespace)


def objects(role: str, namespace: str = "", leader_namespace: str = "") -> list[Object]:
    """Return a role's objects, without CRDs, in the order in which to apply them."""
    text = json.dumps(userfiles.documents(template(role), role))  # in JSON, the Namespace "no" stays a string
    return list(json.loads(substitute(text, role, namespace, leader_namespace)))


def crds(role: str) -> list[Object]:
    parts = (f"../openapi/multicluster/{name}" for each in ROLES[role] for name in _CRDS[each])
    return list(manifests.own_objects(parts).values())
