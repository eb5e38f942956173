"""Find the admission webhooks that would block a resume or a rollback while Nodes have no Pod network."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from antctl.kube.client import NAMESPACE, Kube, Object, name_of
from antctl.kube.pods import RUN_LABEL
from apis.antrea.migration import LABEL, Stage
from apis.labels import LabelSelector, literal_selector
from client.resources import ENDPOINT_SLICES, MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS

Labels = Mapping[str, str]
_Get = Callable[[str], Object]
_SERVICE_NAME = "kubernetes.io/service-name"


@dataclass(frozen=True, slots=True)
class Write:
    """API requests for one resource. ``labels`` has an entry for each object."""

    group: str
    resource: str  # with its subresource, as in pods/status
    operations: tuple[str, ...]
    namespace: str = ""
    labels: Sequence[Labels] = ({},)


@dataclass(frozen=True, slots=True)
class Webhook:
    """A webhook that fails closed, and that the API server calls for writes to ``resources``."""

    name: str
    configuration: str  # KIND/NAME, as kubectl takes it
    resources: Sequence[str]
    uses_pod_network: bool


def needed_writes(nodes: Iterable[Object], workloads: Iterable[Object]) -> Iterator[Write]:
    """Yield what antctl and Kubernetes must write to run steps on Nodes, and to start the workloads' Pods."""
    stages = [{}, *({LABEL: str(stage)} for stage in Stage)]
    labels = [{**_labels(node), **stage} for node in nodes for stage in stages]
    for resource in ("nodes", "nodes/status"):
        yield Write("", resource, ("UPDATE",), labels=labels)
    yield Write("", "configmaps", ("UPDATE",), NAMESPACE)
    yield Write("authorization.k8s.io", "selfsubjectaccessreviews", ("CREATE",))
    yield Write("coordination.k8s.io", "leases", ("CREATE", "UPDATE", "DELETE"), NAMESPACE)
    yield Write("coordination.k8s.io", "leases", ("UPDATE",), "kube-node-lease")
    yield Write("crd.antrea.io", "antreaagentinfos", ("CREATE", "UPDATE"))
    yield from _pod_writes(NAMESPACE, {RUN_LABEL: ""})
    for workload in workloads:
        namespace, pod = workload["metadata"]["namespace"], _labels(workload["spec"]["template"])
        resource = f"{workload['kind'].lower()}s"
        owned = "controllerrevisions" if resource == "daemonsets" else "replicasets"
        for each in (resource, f"{resource}/status", owned):
            yield Write("apps", each, ("CREATE", "UPDATE", "DELETE"), namespace, [_labels(workload), pod])
        yield from _pod_writes(namespace, pod)


def _pod_writes(namespace: str, labels: Labels) -> Iterator[Write]:
    yield Write("", "pods", ("CREATE", "UPDATE", "DELETE"), namespace, [labels])
    yield Write("", "pods/status", ("UPDATE",), namespace, [labels])
    for resource in ("pods/binding", "serviceaccounts/token"):
        yield Write("", resource, ("CREATE",), namespace)


def find(kube: Kube, writes: Sequence[Write]) -> list[Webhook]:
    """Return the webhooks that can block the writes. Their matchConditions are assumed to be true."""
    get, found = functools.cache(kube.get), []
    for kind in (MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS):
        for configuration in kube.items(kind.path()):
            reference = f"{kind.plural.removesuffix('s')}/{name_of(configuration)}"
            for hook in configuration.get("webhooks") or ():
                if hook.get("failurePolicy") == "Ignore":
                    continue
                service = hook["clientConfig"].get("service")
                needed = [*writes, *(_restart_writes(service, get) if service else ())]
                if resources := sorted({each.resource for each in needed if _is_called(hook, each, get)}):
                    uses_pod_network = bool(service) and _uses_pod_network(service, kube)
                    found.append(Webhook(hook["name"], reference, resources, uses_pod_network))
    return found


def _restart_writes(service: Object, get: _Get) -> Iterator[Write]:
    """Yield the writes that publish the new addresses of a webhook's own Pods."""
    namespace, selector = service["namespace"], get(_path(service)).get("spec", {}).get("selector", {})
    yield Write("", "pods/status", ("UPDATE",), namespace, [selector])
    yield Write(
        "discovery.k8s.io", "endpointslices", ("UPDATE",), namespace, [{_SERVICE_NAME: service["name"]}]
    )


def _is_called(hook: Object, write: Write, get: _Get) -> bool:
    if not any(_rule_matches(rule, write) for rule in hook.get("rules") or ()):
        return False
    if write.namespace:
        labels = _labels(get(f"/api/v1/namespaces/{write.namespace}"))
        if not _selects(
            hook.get("namespaceSelector"), [{"kubernetes.io/metadata.name": write.namespace, **labels}]
        ):
            return False
    return _selects(hook.get("objectSelector"), write.labels)


def _rule_matches(rule: Object, write: Write) -> bool:
    name, _, subresource = write.resource.partition("/")
    patterns = (each.partition("/") for each in rule.get("resources", ()))
    return (
        any(first in ("*", name) and second in ("*", subresource) for first, _, second in patterns)
        and not {"*", write.group}.isdisjoint(rule.get("apiGroups", ()))
        and not {"*", *write.operations}.isdisjoint(rule.get("operations", ()))
        and rule.get("scope", "*") in ("*", "Namespaced" if write.namespace else "Cluster")
    )


def _selects(selector: Object | None, objects: Iterable[Labels]) -> bool:
    return any(map(literal_selector(msgspec.convert(selector or {}, LabelSelector)).matches, objects))


def _uses_pod_network(service: Object, kube: Kube) -> bool:
    """Return whether a Service has an endpoint in the Pod network. One without endpoints may get some."""
    if kube.get(_path(service)).get("spec", {}).get("type") == "ExternalName":
        return False
    namespace = service["namespace"]
    slices = kube.items(
        ENDPOINT_SLICES.path(namespace=namespace), labelSelector=f"{_SERVICE_NAME}={service['name']}"
    )
    endpoints = [endpoint for each in slices for endpoint in each.get("endpoints") or ()]
    names = [each.get("targetRef", {}).get("name") for each in endpoints]
    pods = (kube.get(f"/api/v1/namespaces/{namespace}/pods/{name}") for name in names if name)
    return not endpoints or any(not pod.get("spec", {}).get("hostNetwork") for pod in pods)


def _path(service: Object) -> str:
    return f"/api/v1/namespaces/{service['namespace']}/services/{service['name']}"


def _labels(obj: Object) -> Labels:
    return dict(obj.get("metadata", {}).get("labels") or {})
