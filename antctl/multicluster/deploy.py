"""Install or upgrade antrea-mc-controller from the packaged manifests. All functions raise CommandError."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass

import yaml

from antctl.errors import CommandError
from antctl.health import components
from antctl.install import existing
from antctl.kube.client import AGENT, CHECKSUM, Kube, Object, Progress, containers, name_of, path_of, poll
from antctl.kube.manifests import to_yaml
from antctl.multicluster import files, manifests, settings
from apis.multicluster import names
from client.resources import SERVICE_EXPORTS
from runtime.version import VERSION


@dataclass(frozen=True, slots=True)
class Options:
    role: str
    namespace: str
    image: str
    assignments: Sequence[str]
    antrea_version: str
    manifest_file: str
    dry_run: bool
    wait: float  # seconds
    leader_namespace: str = ""  # makes a member's controller the leader too


def deployment_path(namespace: str) -> str:
    return f"/apis/apps/v1/namespaces/{namespace}/deployments/{names.CONTROLLER}"


def run(kube: Kube, options: Options, progress: Progress) -> None:
    if options.antrea_version.removeprefix("v") not in ("", "latest", VERSION):
        raise CommandError(
            f"this antctl contains only the manifests of {VERSION}: for {options.antrea_version}, use that "
            "version's antctl, or --manifest-file"
        )
    objects = _from_file(options) if options.manifest_file else _packaged(kube, options)
    if options.dry_run:
        progress(to_yaml(objects).rstrip())
        return
    for obj in objects:
        progress(f"{obj['kind']}/{name_of(obj)} {_apply(kube, obj)}")
    for obj in objects:
        if obj["kind"] == "Deployment" and options.wait > 0:
            progress(f"Waiting for {name_of(obj)}")
            _wait(kube, path_of(obj), options.wait)
    progress("Antrea Multi-cluster successfully deployed")


def _from_file(options: Options) -> list[Object]:
    if options.image or options.assignments or options.leader_namespace:
        raise CommandError("--manifest-file is applied as it is: omit --image, --set and --leader-namespace")
    objects = files.read_objects(options.manifest_file)
    for obj in objects:
        if not isinstance(obj.get("metadata"), dict) or not obj["metadata"].get("name"):
            raise CommandError(f"{options.manifest_file}: a {obj['kind']} has no metadata.name")
    return objects


def _packaged(kube: Kube, options: Options) -> list[Object]:
    """Return the objects, with the role, image and settings of an existing installation."""
    # Imported lazily: the installer loads the daemons' schemas, which other mc commands do not need.
    from antctl.install.installer import check_image, has_cluster

    online = not options.dry_run or has_cluster(kube.session)
    live, agent = (kube.get(path) if online else {} for path in (deployment_path(options.namespace), AGENT))
    if live:
        existing.reject_helm_release(kube, live)
    role, leader_namespace = _role(options, live)
    objects = manifests.objects(role, options.namespace, leader_namespace)
    by_kind = {obj["kind"]: obj for obj in objects}
    config = settings.defaults() | (settings.read(kube, options.namespace) if online else {})
    for assignment in options.assignments:
        settings.assign(config, assignment)
    text = by_kind["ConfigMap"]["data"][manifests.CONFIG_FILE] = yaml.safe_dump(config, sort_keys=False)
    deployment = by_kind["Deployment"]
    pod, (container,) = deployment["spec"]["template"], containers(deployment)
    pod["metadata"]["annotations"] = {CHECKSUM: hashlib.sha256(text.encode()).hexdigest()}
    if agent and agent["metadata"]["namespace"] == options.namespace:
        pod["spec"]["imagePullSecrets"] = agent["spec"]["template"]["spec"].get("imagePullSecrets", [])
    container["image"] = check_image(options.image or _installed_image(agent) or _installed_image(live))
    for port in container["ports"]:
        port["containerPort"] = settings.ports(config)[port["name"]]
    return manifests.crds(role) + objects


def _role(options: Options, live: Object) -> tuple[str, str]:
    """Return the process's role and, for ``both``, the leader's Namespace."""
    leader_namespace = options.leader_namespace
    if live:
        container = containers(live)[0]
        command = container.get("command", ())
        if ("leader" in command) != (options.role == "leader"):
            raise CommandError(
                f"the controller in {options.namespace} is not a {options.role}: use another Namespace"
            )
        if "both" in command:
            variables = {each["name"]: each.get("value") for each in container.get("env", ())}
            leader_namespace = leader_namespace or variables.get("LEADER_NAMESPACE") or names.LEADER_NAMESPACE
    if not leader_namespace:
        return options.role, ""
    if leader_namespace == options.namespace or not names.is_dns_label(leader_namespace):
        raise CommandError(
            f"--leader-namespace must name a second Namespace, such as {names.LEADER_NAMESPACE}"
        )
    return "both", leader_namespace


def _installed_image(workload: Object) -> str:
    image = containers(workload)[0]["image"] if workload else ""
    return "" if existing.is_upstream_image(image) else image


def _apply(kube: Kube, obj: Object) -> str:
    """Apply an object, and return a word for the result."""
    before = kube.get(path_of(obj))
    if before and (obj["kind"] == "Namespace" or _is_current_standard_crd(before)):
        return "unchanged"
    kube.apply(obj)
    if not before:
        return "created"
    ignored = {"metadata": None, "status": None}
    return "unchanged" if kube.get(path_of(obj)) | ignored == before | ignored else "configured"


def _is_current_standard_crd(obj: Object) -> bool:
    """Other software may have installed the Multi-Cluster Services CRDs, possibly from a newer release."""
    spec = obj.get("spec", {})
    return spec.get("group") == SERVICE_EXPORTS.group and any(
        v["name"] != "v1alpha1" for v in spec["versions"]
    )


def _wait(kube: Kube, path: str, timeout: float) -> None:
    def problems() -> list[components.Problem]:
        if (component := components.workload(kube, path)) is None:
            raise CommandError(f"{path} was deleted during its rollout")
        return component.problems

    if not poll(lambda: not problems(), timeout) and (found := problems()):
        raise CommandError(f"{found[0].subject} is not ready: {found[0].reason}. Next: {found[0].remedy}")
