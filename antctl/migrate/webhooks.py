"""Find the admission webhooks that would block a resume or a rollback while Nodes have no Pod network."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from antctl.install.kube import NAMESPACE, Kube, Object, name_of
from antctl.install.pods import RUN_LABEL
from apis.labels import LabelSelector, literal_selector
from client.resources import ENDPOINT_SLICES, MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS

Labels = Mapping[str, str]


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
    nodes: frozenset[str] | None  # those with its ready Pods; None if it is served outside the Pod network

    def stops_with(self, nodes: Iterable[str]) -> bool:
        return self.nodes is not None and self.nodes.issubset(nodes)


def needed_writes(nodes: Iterable[Object], workloads: Iterable[Object]) -> Iterator[Write]:
    """Yield what antctl and Kubernetes must write to run steps on Nodes, and to start the workloads' Pods."""
    for resource in ("nodes", "nodes/status"):
        yield Write("", resource, ("UPDATE",), labels=[_labels(node) for node in nodes])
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
    namespaces = {
        name: {"kubernetes.io/metadata.name": name, **_labels(kube.get(f"/api/v1/namespaces/{name}"))}
        for name in {write.namespace for write in writes} - {""}
    }
    found = []
    for kind in (MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS):
        for configuration in kube.items(kind.path()):
            for hook in configuration.get("webhooks") or ():
                resources = {write.resource for write in writes if _is_called(hook, write, namespaces)}
                if resources and hook.get("failurePolicy") != "Ignore":
                    reference = f"{kind.plural.removesuffix('s')}/{name_of(configuration)}"
                    found.append(Webhook(hook["name"], reference, sorted(resources), _nodes_of(kube, hook)))
    return found


def _is_called(hook: Object, write: Write, namespaces: Mapping[str, Labels]) -> bool:
    return (
        any(_rule_matches(rule, write) for rule in hook.get("rules") or ())
        and (not write.namespace or _selects(hook.get("namespaceSelector"), [namespaces[write.namespace]]))
        and _selects(hook.get("objectSelector"), write.labels)
    )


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


def _nodes_of(kube: Kube, hook: Object) -> frozenset[str] | None:
    if not (service := hook["clientConfig"].get("service")):
        return None
    core = f"/api/v1/namespaces/{service['namespace']}"
    if kube.get(f"{core}/services/{service['name']}").get("spec", {}).get("type") == "ExternalName":
        return None
    pods = {name_of(pod): pod["spec"] for pod in kube.items(f"{core}/pods")}
    slices = kube.items(
        ENDPOINT_SLICES.path(namespace=service["namespace"]),
        labelSelector=f"kubernetes.io/service-name={service['name']}",
    )
    nodes = set()
    for endpoint in (endpoint for each in slices for endpoint in each.get("endpoints") or ()):
        if endpoint.get("conditions", {}).get("ready") is False:
            continue
        if "targetRef" not in endpoint:
            return None
        pod = pods.get(endpoint["targetRef"].get("name"), {})
        if pod.get("hostNetwork"):
            return None
        nodes.add(pod.get("nodeName", ""))
    return frozenset(nodes - {""})


def _labels(obj: Object) -> Labels:
    return dict(obj.get("metadata", {}).get("labels") or {})
