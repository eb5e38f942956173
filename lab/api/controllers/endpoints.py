"""The Endpoints and EndpointSlice controller."""

from __future__ import annotations

import ipaddress
import itertools
from typing import Any

from apiserver.documents.kind import Kind
from apiserver.documents.registry import Registry
from apiserver.resources import Object
from lab.api.controllers.namespaces import namespace_active
from lab.api.controllers.services import is_address
from lab.api.reactor import Reactor

SLICES = "endpointslices.discovery.k8s.io"
SERVICE_LABEL = "kubernetes.io/service-name"
MANAGED_LABEL = "endpointslice.kubernetes.io/managed-by"
_MANAGER = "endpointslice-controller.k8s.io"


class EndpointController:
    """Maintains the Endpoints and EndpointSlices of Services that have selectors."""

    def __init__(self, registry: Registry, reactor: Reactor) -> None:
        self._registry = registry
        self._reactor = reactor
        self._services: dict[tuple[str, str], Object] = {}
        registry.observe(self._observe)

    def _observe(self, kind: Kind, old: Object | None, new: Object | None) -> None:
        obj = new if new is not None else old
        assert obj is not None
        if kind.resource == "services":
            key = (obj["metadata"]["namespace"], obj["metadata"]["name"])
            if new is None:
                self._services.pop(key, None)
                self._soon(*key)
            elif new["spec"].get("selector"):
                self._services[key] = new["spec"]["selector"]
                self._soon(*key)
            else:
                self._services.pop(key, None)
        elif kind.resource == "pods" and self._services:
            namespace = obj["metadata"]["namespace"]
            for (where, name), selector in self._services.items():
                if where == namespace and (_matches(selector, old) or _matches(selector, new)):
                    self._soon(where, name)

    def _soon(self, namespace: str, name: str) -> None:
        self._reactor.soon(("endpoints", namespace, name), lambda: self._sync(namespace, name))

    def _sync(self, namespace: str, name: str) -> None:
        service = self._registry.get("services", namespace, name)
        if service is None or service["metadata"].get("deletionTimestamp"):
            self._remove("endpoints", namespace, name)
            for slice_ in self._slices(namespace, name):
                self._remove(SLICES, namespace, slice_["metadata"]["name"])
            return
        if not namespace_active(self._registry, namespace):
            return
        selector = service["spec"].get("selector")
        if not selector:
            return
        pods = sorted(
            (
                pod
                for pod in self._registry.items("pods", namespace)
                if _matches(selector, pod) and _has_address(pod)
            ),
            key=lambda pod: pod["metadata"]["name"],
        )
        self._write_endpoints(service, pods)
        self._write_slices(service, pods)

    def _slices(self, namespace: str, name: str) -> list[Object]:
        return [
            slice_
            for slice_ in self._registry.items(SLICES, namespace)
            if slice_["metadata"].get("labels", {}).get(SERVICE_LABEL) == name
            and slice_["metadata"].get("labels", {}).get(MANAGED_LABEL) == _MANAGER
        ]

    def _write_endpoints(self, service: Object, pods: list[Object]) -> None:
        """Write the Service's Endpoints. Ports with the same addresses share a subset."""
        family = (service["spec"].get("ipFamilies") or ["IPv4"])[0]
        having: dict[str, tuple[Object, list[tuple[bool, Object]]]] = {}
        for pod in pods:
            address = _address(pod, family)
            if not address:
                continue
            entry = {"ip": address, "targetRef": _reference(pod)}
            if pod["spec"].get("nodeName"):
                entry["nodeName"] = pod["spec"]["nodeName"]
            ready = _ready(pod) or bool(service["spec"].get("publishNotReadyAddresses"))
            for port in _ports(service, pod) if service["spec"].get("ports") else ({},):
                named = {key: value for key, value in port.items() if key != "name" or value}
                having.setdefault(repr(port), (named, []))[1].append((ready, entry))
        subsets: dict[str, Object] = {}
        for port, entries in having.values():
            subset = subsets.setdefault(repr(entries), {})
            for ready, entry in entries if not subset else ():
                subset.setdefault("addresses" if ready else "notReadyAddresses", []).append(entry)
            if port:
                subset.setdefault("ports", []).append(port)
        metadata = {"name": service["metadata"]["name"], "namespace": service["metadata"]["namespace"]}
        labels = dict(service["metadata"].get("labels", {}))
        if service["spec"].get("clusterIP") == "None":
            labels["service.kubernetes.io/headless"] = ""
        labels["endpoints.kubernetes.io/managed-by"] = "endpoint-controller"
        body: Object = {"metadata": {**metadata, "labels": labels}}
        if subsets:
            body["subsets"] = list(subsets.values())
        self._put("endpoints", body)

    def _write_slices(self, service: Object, pods: list[Object]) -> None:
        """Write one EndpointSlice per distinct port set, since named ports can differ between Pods."""
        namespace, name = service["metadata"]["namespace"], service["metadata"]["name"]
        present = self._slices(namespace, name)
        families = service["spec"].get("ipFamilies") or ["IPv4"]
        stale = [each for each in present if each["addressType"] not in families]
        for family in families:
            groups: dict[str, tuple[list[Object], list[Object]]] = {}
            for pod in pods:
                if address := _address(pod, family):
                    ports = _ports(service, pod)
                    groups.setdefault(repr(ports), (ports, []))[1].append(_endpoint(service, pod, address))
            wanted = list(groups.values()) or [([], [])]  # without pods there is an empty one
            names, left = _slice_names(name, family, [ports for ports, _ in wanted], present)
            stale += left
            for slice_name, (ports, endpoints) in zip(names, wanted, strict=True):
                self._put(SLICES, _slice(service, slice_name, family, ports, endpoints))
        for each in stale:
            self._remove(SLICES, namespace, each["metadata"]["name"])

    def _put(self, resource: str, body: Object) -> None:
        registry = self._registry
        kind = registry.kinds[resource]
        metadata = body["metadata"]
        if registry.get(resource, metadata["namespace"], metadata["name"]) is None:
            registry.create(kind, body)
            return

        def change(current: Object, _version: int) -> Object:
            kept = {
                key: value
                for key, value in current["metadata"].items()
                if key not in ("labels", "ownerReferences")
            }
            return {**body, "metadata": {**kept, **metadata}}

        registry.update(kind, metadata["namespace"], metadata["name"], change, unconditional=True)

    def _remove(self, resource: str, namespace: str, name: str) -> None:
        if self._registry.get(resource, namespace, name) is not None:
            self._registry.delete(self._registry.kinds[resource], namespace, name)


def _matches(selector: Object, pod: Object | None) -> bool:
    if pod is None:
        return False
    labels = pod["metadata"].get("labels", {})
    return all(labels.get(key) == value for key, value in selector.items())


def _has_address(pod: Object) -> bool:
    status = pod.get("status", {})
    return bool(status.get("podIP")) and status.get("phase") not in ("Succeeded", "Failed")


def _address(pod: Object, family: str) -> str:
    status = pod.get("status", {})
    listed = [entry.get("ip", "") for entry in status.get("podIPs", ())] or [status.get("podIP", "")]
    return next(
        (
            text
            for text in listed
            if is_address(text) and f"IPv{ipaddress.ip_address(text).version}" == family
        ),
        "",
    )


def _ready(pod: Object) -> bool:
    if pod["metadata"].get("deletionTimestamp"):
        return False
    return any(
        c.get("type") == "Ready" and c.get("status") == "True"
        for c in pod.get("status", {}).get("conditions", ())
    )


def _ports(service: Object, pod: Object) -> list[Object]:
    """Resolve the Service's target ports for a Pod, omitting named ports that it lacks."""
    found: list[Object] = []
    for port in service["spec"].get("ports", ()):
        target: Any = port.get("targetPort")
        if isinstance(target, str):
            target = _number(pod, target, port.get("protocol", "TCP"))
            if target is None:
                continue
        entry = {"name": port.get("name", ""), "port": target, "protocol": port.get("protocol", "TCP")}
        if port.get("appProtocol"):
            entry["appProtocol"] = port["appProtocol"]
        found.append(entry)
    return found


def _number(pod: Object, name: str, protocol: str) -> int | None:
    """Resolve a named port in a Pod's containers and sidecars (restartable init containers)."""
    sidecars = [c for c in pod["spec"].get("initContainers", ()) if c.get("restartPolicy") == "Always"]
    for container in [*pod["spec"].get("containers", ()), *sidecars]:
        for port in container.get("ports", ()):
            if port.get("name") == name and port.get("protocol", "TCP") == protocol:
                return int(port["containerPort"])
    return None


def _slice_names(
    service: str, family: str, wanted: list[list[Object]], present: list[Object]
) -> tuple[list[str], list[Object]]:
    """Return a slice name for each port set, and the existing slices that are no longer needed.

    Existing slices keep their ports where possible, to avoid churn for watchers.
    """
    free = [each for each in present if each["addressType"] == family]
    names: list[str] = [""] * len(wanted)
    for same in (True, False):
        for i, ports in enumerate(wanted):
            if names[i]:
                continue
            found = next((s for s in free if not same or (s.get("ports") or []) == ports), None)
            if found is not None:
                free.remove(found)
                names[i] = found["metadata"]["name"]
    taken = {each["metadata"]["name"] for each in present}
    base = f"{service[:50]}-{family.lower()[2:]}"
    numbered = (f"{base}-{number}" if number > 1 else base for number in itertools.count(1))
    unused = (each for each in numbered if each not in taken)
    return [name or next(unused) for name in names], free


def _slice(service: Object, name: str, family: str, ports: list[Object], endpoints: list[Object]) -> Object:
    metadata = service["metadata"]
    owner = {
        "apiVersion": "v1",
        "kind": "Service",
        "name": metadata["name"],
        "uid": metadata["uid"],
        "controller": True,
        "blockOwnerDeletion": True,
    }
    labels = {**metadata.get("labels", {}), SERVICE_LABEL: metadata["name"], MANAGED_LABEL: _MANAGER}
    return {
        "metadata": {
            "name": name,
            "namespace": metadata["namespace"],
            "labels": labels,
            "ownerReferences": [owner],
        },
        "addressType": family,
        "endpoints": endpoints,
        "ports": ports,
    }


def _reference(pod: Object) -> Object:
    metadata = pod["metadata"]
    return {
        "kind": "Pod",
        "name": metadata["name"],
        "namespace": metadata["namespace"],
        "uid": metadata["uid"],
    }


def _endpoint(service: Object, pod: Object, address: str) -> Object:
    ready = _ready(pod)
    terminating = bool(pod["metadata"].get("deletionTimestamp"))
    published = ready or bool(service["spec"].get("publishNotReadyAddresses"))
    entry: Object = {
        "addresses": [address],
        "conditions": {"ready": published, "serving": ready, "terminating": terminating},
        "targetRef": _reference(pod),
    }
    if pod["spec"].get("nodeName"):
        entry["nodeName"] = pod["spec"]["nodeName"]
    return entry
