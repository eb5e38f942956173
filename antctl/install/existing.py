"""Read the current installation, and find out which tool manages it."""

from __future__ import annotations

import re

from antctl.errors import CommandError
from antctl.kube.client import (
    AGENT,
    AGGREGATOR_CONFIG,
    CONFIG,
    CONTROLLER,
    WORKLOADS,
    Kube,
    Object,
    annotation,
    containers,
    name_of,
)

INSTALLED_SPEC = "antrea.io/installed-spec"  # a workload's spec as antctl rendered it, without edits
_HELM_RELEASE, _HELM_NAMESPACE = "meta.helm.sh/release-name", "meta.helm.sh/release-namespace"

Existing = dict[str, Object]
"""The workloads and ConfigMaps that the cluster has, by API path."""


def read(kube: Kube) -> Existing:
    """Raises CommandError, also if the objects belong to upstream Antrea or to a Helm release."""
    found = {path: obj for path in (*WORKLOADS, CONFIG, AGGREGATOR_CONFIG) if (obj := kube.get(path))}
    if is_upstream_image(image(found)):
        raise CommandError(
            f"the cluster runs upstream Antrea ({image(found)}): to replace it, run antctl migrate "
            "(docs/get-started/migrate.md)"
        )
    for obj in found.values():
        reject_helm_release(kube, obj)
    return found


def is_upstream_image(name: str) -> bool:
    return bool(re.search(r"antrea/antrea-((agent-|controller-)?(ubuntu|ubi)|mc-controller)", name))


def helm_release(obj: Object) -> tuple[str, str] | None:
    """Return the Namespace and the name of the Helm release that has created an object."""
    release = annotation(obj, _HELM_RELEASE)
    return (annotation(obj, _HELM_NAMESPACE), release) if release else None


def reject_helm_release(kube: Kube, obj: Object) -> None:
    """Raise CommandError if the object belongs to an installed Helm release."""
    namespace, release = helm_release(obj) or ("", "")
    records = f"/api/v1/namespaces/{namespace}/secrets"
    if release and kube.items(records, labelSelector=f"owner=helm,name={release}", limit="1"):
        raise CommandError(
            f"{name_of(obj)} belongs to the Helm release {release} in {namespace}: "
            "use helm upgrade or helm uninstall (docs/get-started/helm.md)"
        )


def image(existing: Existing) -> str:
    """Return the installed image, or an empty string."""
    workload = existing.get(AGENT) or existing.get(CONTROLLER)
    return str(containers(workload)[0]["image"]) if workload else ""


def is_managed(workload: Object) -> bool:
    return bool(annotation(workload, INSTALLED_SPEC)) and not annotation(workload, _HELM_RELEASE)


def require_managed(existing: Existing) -> None:
    """Raise CommandError for a workload whose edits antctl cannot tell from its original manifest."""
    for path in WORKLOADS:
        if (workload := existing.get(path)) and not is_managed(workload):
            raise CommandError(
                f"{name_of(workload)} ({containers(workload)[0]['image']}) was not installed by antctl. "
                "Upgrade it as you installed it, or add "
                "--take-ownership, which keeps the ConfigMaps but discards changes to the Pod templates."
            )


def agent_pod_spec(existing: Existing) -> Object:
    """Return the agents' Pod spec, or an empty one."""
    return dict(existing[AGENT]["spec"]["template"]["spec"]) if AGENT in existing else {}
