"""Name the programs that would restore the previous plugin's workloads after antctl has removed them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from antctl.install import existing, platforms
from antctl.kube.client import Kube, Object, abbreviate, name_of
from antctl.migrate import objects
from antctl.migrate.plan import Plan
from client.resources import CUSTOM_RESOURCE_DEFINITIONS

# Each program, with the texts by which a label, an annotation or a field manager shows it.
_MARKS = {
    "Argo CD": ("argocd",),
    "Flux": ("fluxcd.io", "kustomize-controller", "helm-controller"),
    "Rancher's deployment controller or Fleet": ("objectset.rio.cattle.io",),
    "the add-on manager of Kubernetes": ("addonmanager.kubernetes.io",),
    "kOps": ("addon.kops.k8s.io",),
    "Carvel's kapp": ("kapp.k14s.io",),
}
_EKS_MANAGER = "eks"
_PLATFORMS = {"talos": "Talos", "microk8s": "MicroK8s"}


def describe(kube: Kube, saved: Iterable[Object], plan: Plan, has_operator: bool = False) -> None:
    """``has_operator`` says that antctl stops the plugin's operator, which owns the other workloads."""
    workloads = [obj for obj in saved if obj.get("kind") in ("DaemonSet", "Deployment")]
    managed = defaultdict(list)
    for workload in workloads:
        with plan.checking(f"what manages {objects.qualified(workload)}"):
            for program in _programs(kube, workload, has_operator):
                managed[program].append(objects.qualified(workload))
    for program, names in managed.items():
        plan.losses.append(
            f"{program[0].upper()}{program[1:]} manages {abbreviate(names)}, and would undo the migration. "
            "Suspend it, or remove the plugin from its configuration without uninstalling it."
        )
    platform = platforms.detect(kube.get("/version")["gitVersion"], kube.linux_nodes())
    if workloads and platform in _PLATFORMS:
        plan.losses.append(
            f"{_PLATFORMS[platform]} can reinstall its built-in network plugin. Turn that off in its "
            "configuration."
        )


def _programs(kube: Kube, workload: Object, has_operator: bool) -> Iterator[str]:
    metadata = workload["metadata"]
    labels, managers = (
        metadata.get("labels", {}),
        [each.get("manager", "") for each in metadata.get("managedFields", ())],
    )
    marks = [*labels, *metadata.get("annotations", {}), *managers]
    release = existing.helm_release(workload)
    # Argo CD 2 uses only this label, which Helm charts set too.
    if "app.kubernetes.io/instance" in labels and not release and _has_crd(kube, "applications.argoproj.io"):
        marks.append("argocd")
    for program, texts in _MARKS.items():
        if any(text in mark for text in texts for mark in marks):
            yield program
    if _EKS_MANAGER in managers:
        yield "the add-on service of Amazon EKS"
    charts = kube.items("/apis/helm.cattle.io/v1/helmcharts") if release else []
    if release and release[1] in map(name_of, charts):
        yield f"the HelmChart {release[1]} of RKE2 or k3s"
    for owner in () if has_operator else metadata.get("ownerReferences", ()):
        yield f"the operator of the {owner['kind']} {owner['name']}"


def _has_crd(kube: Kube, name: str) -> bool:
    return bool(kube.get(CUSTOM_RESOURCE_DEFINITIONS.path(name)))
