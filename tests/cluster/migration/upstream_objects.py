"""Build the API objects of a default installation of Antrea v2.7.0, from deploy/ and upstream.yaml."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from tests.deploy.image import ROOT

Object = dict[str, Any]

BASE = ROOT / "deploy/base"
NAMESPACE = "kube-system"
RBAC = "rbac.authorization.k8s.io"
FACTS = yaml.safe_load(Path(__file__).with_name("upstream.yaml").read_text())
VERBS = {"read": ["get", "list", "watch"], "write": ["create", "update", "patch", "delete"]}
OUR_WEBHOOKS = (
    "packetcapturenodevalidator",
    "enforcementvalidator",
    "sizevalidator",
    "externalnode",
    "featuregatevalidator",
)


def load(path: Path) -> list[Object]:
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    return [each for each in yaml.load_all(path.read_text(), loader) if each]


def build() -> list[Object]:
    """Return the objects in the order in which to create them. Their images are not set."""
    (service,) = load(BASE / "service.yaml")
    del service["spec"]["ports"][0]["name"]
    apis = [api for api in load(BASE / "apiservices.yaml") if "reachability" not in api["spec"]["group"]]
    return [*_crds(), *_access(), _config(), service, _agent(), _controller(), *apis, *_webhooks()]


def stand_in_controller_access() -> Iterator[Object]:
    """Yield the further roles and bindings that our controller needs to stand in for upstream's."""
    name = "stand-in-controller"
    for each in load(BASE / "access-controller.yaml"):
        if each["kind"] != "ServiceAccount" and each["metadata"]["name"] == "antrea-controller":
            each["metadata"] |= {"name": name, "labels": {}}
            if "roleRef" in each:
                each["roleRef"]["name"] = name
            yield each


def _object(version: str, kind: str, name: str, **fields: Any) -> Object:
    metadata: Object = {"name": name, "labels": {"app": "antrea"}}
    if not kind.startswith("Cluster"):
        metadata["namespace"] = NAMESPACE
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def _crds() -> Iterator[Object]:
    documents = [each for path in sorted((ROOT / "openapi/crds").glob("*.yaml")) for each in load(path)]
    for crd in documents:
        if crd["kind"] != "CustomResourceDefinition":
            continue
        spec = crd["spec"]
        if spec["names"]["plural"] in ("egresses", "externalippools"):
            spec["versions"] = [version for version in spec["versions"] if version["storage"]]
            del spec["conversion"], crd["metadata"]["labels"]["served-by"]
        elif spec["names"]["plural"] == "externalnodes":
            del spec["versions"][0]["subresources"]
        yield crd


def _rule(verbs: str, target: str) -> Object:
    rule: Object = {"verbs": [verb for word in verbs.split() for verb in VERBS.get(word, [word])]}
    if target.startswith("/"):
        return rule | {"nonResourceURLs": [target]}
    target, _, names = target.partition("=")
    group, _, resource = target.rpartition(":")
    rule |= {"apiGroups": [FACTS["groups"].get(group, f"{group}.k8s.io")], "resources": [resource]}
    return rule | {"resourceNames": names.split(",")} if names else rule


def _access() -> Iterator[Object]:
    for name, grants in FACTS["roles"].items():
        rules = [_rule(verbs, target) for verbs, targets in grants.items() for target in targets.split()]
        role = _object(f"{RBAC}/v1", "ClusterRole", name, rules=rules)
        for standard in {"edit": ["admin", "edit"], "view": ["view"]}.get(name.rpartition("-")[2], []):
            role["metadata"]["labels"][f"{RBAC}/aggregate-to-{standard}"] = "true"
        yield role
    for name in ("antrea-agent", "antrea-controller", "antctl"):
        yield _object("v1", "ServiceAccount", name)
        yield _object(
            f"{RBAC}/v1", "ClusterRoleBinding", name,
            roleRef={"apiGroup": RBAC, "kind": "ClusterRole", "name": name},
            subjects=[{"kind": "ServiceAccount", "name": name, "namespace": NAMESPACE}],
        )  # fmt: skip
    for name in ("antrea-agent", "antctl"):
        token = _object(
            "v1", "Secret", f"{name}-service-account-token", type="kubernetes.io/service-account-token"
        )
        token["metadata"]["annotations"] = {"kubernetes.io/service-account.name": name}
        del token["metadata"]["labels"]
        yield token


def _config() -> Object:
    data = {f"antrea-{program}.conf": yaml.safe_dump(FACTS[program]) for program in ("agent", "controller")}
    data["antrea-cni.conflist"] = (BASE / "config/antrea-cni.conflist").read_text()
    return _object("v1", "ConfigMap", "antrea-config", data=data)


def _workload(file: str, our_volumes: set[str]) -> tuple[Object, Object]:
    """Return one of our workloads and its Pod spec, without the settings that upstream lacks."""
    (workload,) = load(BASE / file)
    template = workload["spec"]["template"]
    template["metadata"].setdefault("annotations", {})["checksum/config"] = "0" * 64
    pod = template["spec"]
    del pod["securityContext"]
    pod["volumes"] = [volume for volume in pod["volumes"] if volume["name"] not in our_volumes]
    for container in (*pod.get("initContainers", ()), *pod["containers"]):
        for key in ("terminationMessagePolicy", "startupProbe", "securityContext"):
            container.pop(key, None)
        container["resources"]["requests"].pop("memory", None)
        container["volumeMounts"] = [m for m in container["volumeMounts"] if m["name"] not in our_volumes]
    return workload, pod


def _agent() -> Object:
    daemonset, pod = _workload("agent.yaml", {"packet-captures"})
    (installer,), (agent, ovs) = pod["initContainers"], pod["containers"]
    installer["securityContext"] = {"capabilities": {"add": ["SYS_MODULE"]}}
    agent["securityContext"] = {"privileged": True}
    ovs["securityContext"] = {"capabilities": {"add": ["SYS_NICE", "NET_ADMIN", "SYS_ADMIN", "IPC_LOCK"]}}
    ovs["livenessProbe"]["exec"]["command"] = ["/bin/sh", "-c", "timeout 10 container_liveness_probe ovs"]
    path = "/var/lib/kubelet/pod-resources"
    agent["volumeMounts"].append({"name": "host-pod-resources", "mountPath": path})
    pod["volumes"].append({"name": "host-pod-resources", "hostPath": {"path": path, "type": "Directory"}})
    return daemonset


def _controller() -> Object:
    deployment, pod = _workload("controller.yaml", {"run", "tmp", "bundles"})
    pod["containers"][0]["resources"]["requests"]["memory"] = "100Mi"
    return deployment


def _webhooks() -> Iterator[Object]:
    for configuration in load(BASE / "webhooks.yaml"):
        hooks = configuration["webhooks"]
        configuration["webhooks"] = [h for h in hooks if h["name"].partition(".")[0] not in OUR_WEBHOOKS]
        yield configuration
