"""Derive Pods from Deployments and other workloads, and predict the Pods after a rollout."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from antctl.repository.kinds import PODS
from antctl.repository.manifests import WORKLOADS, Entry, Identity, decode, resource_of
from antctl.repository.unknowns import InputError
from apis.kubernetes.core import Container, Pod
from apis.labels import LabelSelector, Selector, SelectorError, from_label_selector
from runtime.manifestfiles import Document

# The path from a workload's spec to the object that has the Pod template.
TEMPLATES: Final = {**dict.fromkeys(WORKLOADS, ()), "CronJob": ("jobTemplate", "spec")}
_FRAGMENT: Final = "complete it, or name the kustomization if this file is a patch"
_GENERATED_PREFIX: Final = 58  # the API server truncates generateName to this length


class Workload(NamedTuple):
    """A Deployment or similar workload. Its Pod ``template`` has the workload's name and Namespace."""

    template: Pod
    replicas: int
    selector: Selector
    stateful: bool

    def pods(self) -> list[Pod]:
        """Return up to two Pods: more replicas would have the same connections."""
        meta = self.template.metadata
        names = [f"{meta.name}-0", f"{meta.name}-1"] if self.replicas > 1 else [meta.name] * self.replicas
        pods = [replace(self.template, metadata=replace(meta, name=name)) for name in names]
        for index, pod in enumerate(pods if self.stateful else ()):
            pod.metadata.labels = {
                **(meta.labels or {}),
                "statefulset.kubernetes.io/pod-name": f"{meta.name}-{index}",
                "apps.kubernetes.io/pod-index": str(index),
            }
        return pods

    def owns(self, pod: Pod) -> bool:
        """Return whether a running Pod has this workload's labels and a name generated from its name."""
        meta = self.template.metadata
        pattern = re.escape(f"{meta.name}-"[:_GENERATED_PREFIX]) + "[a-z0-9]+(-[0-9]+)?(-[a-z0-9]{5})?"
        return (
            pod.metadata.namespace == meta.namespace
            and self.selector.matches(pod.metadata.labels)
            and re.fullmatch(pattern, pod.metadata.name) is not None
        )


class PodIndex:
    """Finds a workload's Pods by the prefix of their names, without testing every Pod."""

    def __init__(self, pods: Iterable[Pod]) -> None:
        self._pods = sorted(pods, key=_full_name)

    def owned_by(self, workload: Workload) -> list[Pod]:
        namespace, name = _full_name(workload.template)
        prefix = f"{name}-"[:_GENERATED_PREFIX]
        first, end = (
            bisect_left(self._pods, (namespace, each), key=_full_name) for each in (prefix, f"{prefix}~")
        )
        return list(filter(workload.owns, self._pods[first:end]))


def _full_name(pod: Pod) -> tuple[str, str]:
    return pod.metadata.namespace, pod.metadata.name


def read(entry: Entry, document: Document) -> Workload:
    """Decode a workload. Raises CommandError."""
    kind = document["kind"]
    path = ("spec", *TEMPLATES.get(kind, ()))
    spec: Any = document
    for step in path:
        spec = spec.get(step) if isinstance(spec, dict) else None
    match spec:
        case {"template": {"spec": {"containers": [_, *_]} as pod_spec} as template}:
            pod_spec = {"serviceAccountName": pod_spec.get("serviceAccount", ""), **pod_spec}
            pod = decode(entry, PODS, {**template, "spec": pod_spec}, (*path, "template"))
        case _:
            raise InputError(f"{entry} has no template of Pods with containers: {_FRAGMENT}")
    _, pod.metadata.namespace, pod.metadata.name = entry.identity
    labels = pod.metadata.labels or {}
    if kind == "Job":
        labels |= dict.fromkeys(("job-name", "batch.kubernetes.io/job-name"), pod.metadata.name)
        pod.metadata.labels = labels
    elif not labels and kind != "CronJob":
        raise InputError(f"{entry.at(*path, 'template')} has no labels in its Pod template: {_FRAGMENT}")
    written = spec.get("selector") or {"matchLabels": labels}
    if kind == "ReplicationController":
        written = {"matchLabels": spec.get("selector") or labels}
    try:
        selector = from_label_selector(msgspec.convert(written, LabelSelector))
    except (msgspec.ValidationError, SelectorError) as error:
        raise InputError(f"{entry.at(*path, 'selector')}: {error}: correct spec.selector") from None
    replicas = spec.get("replicas", 2 if kind == "DaemonSet" else 1)
    if type(replicas) is not int or replicas < 0:
        raise InputError(f"{entry.at(*path, 'replicas')} has {replicas!r} replicas: write a number from 0")
    if selector is None or not selector.matches(labels):
        raise InputError(
            f"{entry.at(*path, 'selector')} has a selector that does not match its Pod template: "
            "correct the labels"
        )
    return Workload(pod, replicas, selector, kind == "StatefulSet")


def template_metadata(document: Document) -> Document:
    """Return the metadata of the Pod template of a workload that `read` has accepted."""
    for step in ("spec", *TEMPLATES.get(document["kind"], ()), "template", "metadata"):
        document = document.get(step) or {}
    return document


def controller_of(metadata: Document) -> tuple[str, Identity] | None:
    """Return the kind and identity of the workload that controls an object, from its owner references.

    A ReplicaSet is named after its Deployment and the Pod's template hash, so it need not be read.
    """
    owners = metadata.get("ownerReferences")
    for owner in owners if isinstance(owners, list) else ():
        match owner:
            case {"controller": True, "apiVersion": str(api), "kind": str(kind), "name": str(name)}:
                suffix = f"-{(metadata.get('labels') or {}).get('pod-template-hash')}"
                if kind == "ReplicaSet" and name.endswith(suffix):
                    kind, name = "Deployment", name.removesuffix(suffix)
                if kind != "Node":  # which owns its static Pods
                    return kind, (resource_of(api, kind), metadata.get("namespace", ""), name)
    return None


def rolled_out(pod: Pod, old: Pod, new: Pod) -> Pod:
    """Return the Pod after its template changes, keeping labels and ports that were injected into it."""
    if old == new:
        return pod
    labels = {k: v for k, v in (pod.metadata.labels or {}).items() if k not in (old.metadata.labels or {})}
    injected = [port for port in pod.spec.declared_ports() if port not in old.spec.declared_ports()]
    containers = (*(new.spec.containers or ()), Container(tuple(injected)))
    return replace(
        pod,
        metadata=replace(pod.metadata, labels=labels | (new.metadata.labels or {})),
        spec=replace(new.spec, node_name=pod.spec.node_name, containers=containers),
    )
