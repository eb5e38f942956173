"""Create and delete the Pods of StatefulSets. A changed template applies only to new Pods."""

from __future__ import annotations

from apiserver.documents.kind import Kind, clone
from apiserver.documents.registry import Registry
from apiserver.errors import StatusError
from apiserver.resources import Object
from lab.api.controllers.recorder import Recorder
from lab.api.reactor import Reactor

RESOURCE = "statefulsets.apps"


class StatefulSetController:
    def __init__(self, registry: Registry, reactor: Reactor) -> None:
        self._registry = registry
        self._reactor = reactor
        self._recorder = Recorder(registry, "statefulset-controller")
        registry.observe(self._observe)

    def _observe(self, kind: Kind, old: Object | None, new: Object | None) -> None:
        if kind.resource in (RESOURCE, "pods") and (obj := new or old):
            namespace, name = obj["metadata"]["namespace"], obj["metadata"]["name"]
            if kind.resource == "pods":
                name = name.rpartition("-")[0]
            if self._registry.get(RESOURCE, namespace, name) is not None:
                self._reactor.soon((RESOURCE, namespace, name), lambda: self._sync(namespace, name))

    def _sync(self, namespace: str, name: str) -> None:
        registry = self._registry
        parent = registry.get(RESOURCE, namespace, name)
        if parent is None or parent["metadata"].get("deletionTimestamp"):
            return
        uid, spec = parent["metadata"]["uid"], parent["spec"]
        pods = {
            int(index): pod
            for pod in registry.items("pods", namespace)
            if any(owner["uid"] == uid for owner in pod["metadata"].get("ownerReferences", ()))
            and (index := pod["metadata"]["name"].rpartition("-")[2]).isdigit()
        }
        start = spec.get("ordinals", {}).get("start", 0)
        desired = range(start, start + spec["replicas"])
        for index in desired:
            if index not in pods:
                self._create_pod(parent, index)  # this queues the next step
                break
            if spec["podManagementPolicy"] != "Parallel" and not _is_ready(pods[index]):
                break
        for index, pod in pods.items():
            if index not in desired and not pod["metadata"].get("deletionTimestamp"):
                registry.delete(registry.kinds["pods"], namespace, pod["metadata"]["name"], {})
        status = {
            "observedGeneration": parent["metadata"]["generation"],
            "replicas": len(pods),
            "readyReplicas": sum(map(_is_ready, pods.values())),
        }
        if status != parent.get("status"):
            kind = registry.kinds[RESOURCE]
            registry.update(
                kind, namespace, name, lambda obj, _: {**obj, "status": status},
                subresource="status", unconditional=True,
            )  # fmt: skip

    def _create_pod(self, parent: Object, index: int) -> None:
        pod, owner = clone(parent["spec"].get("template", {})), parent["metadata"]
        name = f"{owner['name']}-{index}"
        reference = {
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "name": owner["name"],
            "uid": owner["uid"],
        }
        metadata = pod.setdefault("metadata", {})
        metadata.update(name=name, namespace=owner["namespace"])
        metadata["ownerReferences"] = [{**reference, "controller": True, "blockOwnerDeletion": True}]
        metadata.setdefault("labels", {})["statefulset.kubernetes.io/pod-name"] = name
        try:
            self._registry.create(self._registry.kinds["pods"], pod)
        except StatusError as error:
            kind = self._registry.kinds[RESOURCE]
            self._recorder.record(kind, parent, "Warning", "FailedCreate", error.message, "Create")


def _is_ready(pod: Object) -> bool:
    conditions = pod.get("status", {}).get("conditions", ())
    return any((each["type"], each["status"]) == ("Ready", "True") for each in conditions)
