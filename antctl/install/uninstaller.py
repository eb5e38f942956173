"""The steps of ``antctl uninstall``. An interrupted run can be repeated."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from antctl.errors import CommandError
from antctl.install import existing, handover, leftovers, preflight
from antctl.install.hosts import HOSTS, Hosts, host_paths
from antctl.install.settings import Settings
from antctl.kube import manifests
from antctl.kube.client import (
    AGGREGATOR,
    CONFIG,
    CONTROLLER,
    CORE,
    DAEMON_SETS,
    NAMESPACE,
    OVS,
    Kube,
    Object,
    Progress,
    abbreviate,
    name_of,
    poll,
)
from antctl.kube.pods import NodeCommand, is_unreachable
from antctl.status.migration import RECORD
from apis.antrea.tiers import BUILT_IN
from client.resources import CUSTOM_RESOURCE_DEFINITIONS

# Without a controller, these would block writes and the deletion of Namespaces.
_FIRST = ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration", "APIService")
# Custom resources that hold no user configuration.
TRANSIENT = ("antreaagentinfos", "antreacontrollerinfos", "traceflows")
CREATED_BY_CONTROLLER = (
    f"{CORE}/configmaps/antrea-ca",
    f"{CORE}/configmaps/antrea-cluster-identity",
    f"{CORE}/configmaps/antrea-ipsec-ca",
    f"{CORE}/configmaps/antrea-policy-subjects",
    f"{CORE}/secrets/antrea-memberlist-keys",
    f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/antrea-controller",
)
# The controller generates these Secrets if the key is true. Otherwise they are the user's.
_GENERATED_IF = {"antrea-controller-tls": "selfSignedCert", "antrea-ipsec-ca": "ipsecCSRSigner.selfSignedCA"}
_DIRECTORIES = {"host-var-run-antrea": "/var/run/antrea", "host-var-lib-antrea": "/var/lib/antrea"}
_TIERS = CUSTOM_RESOURCE_DEFINITIONS.path("tiers.crd.antrea.io")
_AGGREGATOR_NAMESPACE = "/api/v1/namespaces/flow-aggregator"
_AGGREGATOR_TIMEOUT = 60.0  # seconds


def clean_node(settings: Settings) -> list[str]:
    return ["clean_node", *(f"--device={settings.effective(key)}" for key in ("hostGateway", "ovsBridge"))]


def privileged_command(
    image: str, words: Sequence[str], hosts: Hosts, installed: existing.Existing
) -> NodeCommand:
    """Return a command that can change a Node's network, its CNI directories and the agent's state."""
    pod = existing.agent_pod_spec(installed)
    state = {f"/host{path}": host_paths(pod).get(volume, path) for volume, path in _DIRECTORIES.items()}
    return NodeCommand(
        image,
        words,
        hosts.mounts() | state | {"/host/proc": "/proc"},
        modifies_host=True,
        privileged=True,  # to reach the host's D-Bus and iptables lock through /proc/1/root
        environment={"XTABLES_LOCKFILE": "/host/proc/1/root/run/xtables.lock"},
        pull_secrets=pod.get("imagePullSecrets", ()),
    )


class Uninstaller:
    """The constructor only reads the cluster. ``timeout`` is in seconds per step. Raises CommandError."""

    def __init__(
        self,
        kube: Kube,
        image: str,
        delete_policies: bool,
        timeout: float,
        progress: Progress,
        cni_bin_dirs: Sequence[str] = (),
        cni_conf_dir: str = "",
    ) -> None:
        preflight.check_version(kube)
        preflight.check_access(kube)
        self._kube, self._delete_policies = kube, delete_policies
        self._timeout, self._progress = timeout, progress
        self._existing = existing.read(kube)
        self._image = image or existing.image(self._existing)
        self._settings = Settings(self._existing.get(CONFIG, {}).get("data", {}))
        self._hosts = Hosts.read(self._existing)
        self._hosts.override(cni_bin_dirs, cni_conf_dir)
        parts = [manifests.CRDS, manifests.BASE, *manifests.OPTIONAL, "components/namespace-label"]
        self._objects = manifests.own_objects(parts)
        labels = kube.get(_AGGREGATOR_NAMESPACE).get("metadata", {}).get("labels", {})
        if labels.get("app") != "flow-aggregator":  # the Namespace is absent, or the user's own
            del self._objects[_AGGREGATOR_NAMESPACE]

    def consequences(self) -> str:
        lines = [
            f"This removes antrea-py and its settings from {self._kube.session.endpoint().url}.",
            "Pods lose their network, and network policies are no longer enforced.",
            "All Antrea policies and other Antrea resources are DELETED."
            if self._delete_policies
            else "Your policies and other Antrea resources are kept.",
        ]
        if _AGGREGATOR_NAMESPACE in self._objects:
            lines.append("The Namespace flow-aggregator is deleted, with its Secrets and stored flows.")
        if self._settings.get("antreaProxy.proxyAll"):
            lines.append("Antrea handles all Services: the next CNI plugin may need kube-proxy.")
        return "\n".join(lines)

    def run(self, clean_nodes: bool = True) -> None:
        kube = self._kube
        nodes = kube.linux_nodes()
        reachable = {name_of(node) for node in nodes if not is_unreachable(node)}
        if CONFIG in self._existing:  # for a repeated run, which finds no agents
            kube.patch(CONFIG, {"metadata": {"annotations": {HOSTS: self._hosts.to_json()}}})
        leftovers.delete(kube, self._progress)
        self._progress("Deleting webhooks and APIServices")
        for path, obj in self._objects.items():
            if obj["kind"] in _FIRST:
                kube.delete(path)
        self._stop_aggregator()
        self._stop(list(DAEMON_SETS), reachable)
        errors = {}
        if clean_nodes and self._image:
            errors = {name_of(node): "the Node is unreachable" for node in nodes if is_unreachable(node)}
            errors |= self._clean_nodes(sorted(reachable))
        elif clean_nodes:
            self._progress("No agent is installed. To clean up the Nodes anyway, add --image.")
        self._stop([CONTROLLER], reachable)  # last, because a repeated run takes the image from it
        self._delete_objects()
        if errors:  # the ConfigMap stays, because it names the devices to delete
            raise CommandError(
                f"antrea-py is removed, but the cleanup failed on {abbreviate(list(errors))}: "
                f"{next(iter(errors.values()))}. Run antctl uninstall --image {self._image} again, "
                "or clean up by hand (docs/operations/uninstall.md)."
            )
        kube.delete(CONFIG)
        kube.delete(RECORD)

    def _stop_aggregator(self) -> None:
        """Stop it before the agents: kubelet cannot finish removing a Pod without its CNI plugin."""
        pods, selector = f"{_AGGREGATOR_NAMESPACE}/pods", "component=flow-aggregator"
        if self._kube.delete(AGGREGATOR):
            self._progress("Stopping flow-aggregator")
        timeout = min(self._timeout, _AGGREGATOR_TIMEOUT)
        if not poll(lambda: not self._kube.items(pods, labelSelector=selector), timeout):
            self._kube.delete(pods, labelSelector=selector, gracePeriodSeconds="0")  # its agent may be down

    def _stop(self, paths: list[str], nodes: set[str]) -> None:
        """Delete workloads, and wait until their Pods on these Nodes are gone."""
        for path in paths:
            if self._kube.delete(path):
                self._progress(f"Stopping {name_of(self._objects[path])}")
        if OVS in paths:  # an interrupted change of datapath leaves Pods without a DaemonSet
            self._kube.delete(f"{CORE}/pods", labelSelector=handover.OVS_PODS)

        def remaining() -> list[str]:
            components = ",".join(name_of(self._objects[path]) for path in paths)
            pods = self._kube.items(f"{CORE}/pods", labelSelector=f"app=antrea,component in ({components})")
            return [name_of(pod) for pod in pods if pod["spec"].get("nodeName") in nodes]

        if not poll(lambda: not remaining(), self._timeout):
            raise CommandError(
                f"these Pods have not stopped after {self._timeout:g} s: {abbreviate(remaining())}. "
                "Check their Nodes or delete them with --force, then run antctl uninstall again."
            )

    def _clean_nodes(self, nodes: list[str]) -> dict[str, str]:
        """Run clean_node on the Nodes, and return their errors."""
        self._progress(f"Cleaning up {len(nodes)} Node(s)")
        command = privileged_command(self._image, clean_node(self._settings), self._hosts, self._existing)
        return command.run(self._kube, nodes, self._timeout).errors

    def _delete_objects(self) -> None:
        self._progress("Deleting roles, certificates and CRDs")
        crds = [path for path, obj in self._objects.items() if obj["kind"] == "CustomResourceDefinition"]
        kept = [path for path in crds if path != _TIERS and self._keeps(path)]
        if self._keeps(_TIERS, ignored=() if kept else BUILT_IN):  # kept policies may be in a built-in Tier
            kept.append(_TIERS)
        for path in reversed(self._objects):
            if path != CONFIG and path not in kept:
                self._kube.delete(path)
        for path in CREATED_BY_CONTROLLER:
            self._kube.delete(path)
        for secret, key in _GENERATED_IF.items():
            if CONFIG in self._existing and self._settings.effective(key, "controller"):
                self._kube.delete(f"{CORE}/secrets/{secret}")
        if names := ", ".join(sorted(self._objects[path]["spec"]["names"]["plural"] for path in kept)):
            self._progress(f"Kept {names} and their CRDs; antctl uninstall --delete-policies deletes them.")

    def _keeps(self, path: str, ignored: Collection[str] = ()) -> bool:
        """Whether a CRD stays, because deleting it would delete objects other than the ``ignored`` ones."""
        spec: Object = {} if self._delete_policies else self._kube.get(path).get("spec", {})
        if not spec or (plural := spec["names"]["plural"]) in TRANSIENT:
            return False
        version = next(each["name"] for each in spec["versions"] if each["storage"])
        try:
            page = self._kube.get(f"/apis/{spec['group']}/{version}/{plural}", limit=str(len(ignored) + 1))
        except CommandError:  # objects that are stored in an older version need the conversion webhook
            return True
        return "items" not in page or any(name_of(each) not in ignored for each in page["items"])
