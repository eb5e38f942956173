"""Find the installed network plugin, and collect what a rollback to it needs."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from antctl.api.controller import CONTROLLER_INFO
from antctl.errors import CommandError
from antctl.install import existing, preflight
from antctl.install.uninstaller import CREATED_BY_CONTROLLER
from antctl.kube.client import (
    CONFIG,
    CONTROLLER,
    NAMESPACE,
    Kube,
    Object,
    annotation,
    condition,
    containers,
    name_of,
    path_of,
)
from antctl.migrate import objects, upstream
from antctl.status.migration import Record
from apis import networkplugins

UNKNOWN = "another CNI plugin"


def detect(kube: Kube, named: Sequence[str]) -> Record | None:
    """Return a record that is not stored yet, or None if the cluster runs antrea-py.

    ``named`` are DaemonSets of the plugin that antctl does not recognize, as NAMESPACE/NAME.
    """
    daemon_sets = _workloads(kube, "DaemonSet")
    if agent := next((each for each in daemon_sets if name_of(each) == "antrea-agent"), None):
        if named:
            raise CommandError("--daemon-set: the cluster runs Antrea, so omit the flag")
        return _antrea(kube, agent)
    nodes = kube.linux_nodes()
    preflight.check_k3s_flannel(nodes)
    if missing := set(named) - set(map(objects.qualified, daemon_sets)):
        raise CommandError(f"--daemon-set: there is no DaemonSet {min(missing)}. Write NAMESPACE/NAME")
    own = [each for each in daemon_sets if preflight.plugin_of(each) or objects.qualified(each) in named]
    names = sorted({name for each in own if (name := preflight.plugin_of(each))})
    if not own and not any(condition(node, "Ready").get("status") == "True" for node in nodes):
        raise CommandError("found no network plugin, and no Node is ready: use antctl install")
    if len(names) > 1:
        raise CommandError(f"found several network plugins ({', '.join(names)}): remove all but one")
    plugin = networkplugins.named(names[0] if names else UNKNOWN)
    stopped = [plugin] if plugin.daemon_sets else networkplugins.KNOWN.values()
    operators = [
        each for each in _workloads(kube, "Deployment") if name_of(each) in {p.operator for p in stopped}
    ]
    saved = {path_of(each): objects.portable(each) for each in (*own, *operators)}
    backends = {backend for node in nodes if (backend := annotation(node, networkplugins.FLANNEL_BACKEND))}
    is_live = plugin.daemon_sets == networkplugins.FLANNEL.daemon_sets and backends == {"vxlan"}
    return Record(
        method="flannel" if is_live else "cut-over",
        plugin=plugin.name,
        needed=sorted({path for each in own for path in _dependencies(kube, each) if kube.get(path)}),
        saved=saved,
    )


def _dependencies(kube: Kube, daemon_set: Object) -> Iterator[str]:
    """Yield the API paths of a DaemonSet's Namespace, account, roles and mounted ConfigMaps."""
    namespace, pod = daemon_set["metadata"]["namespace"], daemon_set["spec"]["template"]["spec"]
    core, account = f"/api/v1/namespaces/{namespace}", pod.get("serviceAccountName", "default")
    yield from (core, f"{core}/serviceaccounts/{account}")
    for volume in pod.get("volumes", ()):
        if "configMap" in volume:
            yield f"{core}/configmaps/{volume['configMap']['name']}"
    for binding in kube.items(f"{upstream.RBAC}/clusterrolebindings"):
        if {"kind": "ServiceAccount", "name": account, "namespace": namespace} in binding.get("subjects", ()):
            yield f"{upstream.RBAC}/clusterrolebindings/{name_of(binding)}"
            yield f"{upstream.RBAC}/clusterroles/{binding['roleRef']['name']}"


def _antrea(kube: Kube, agent: Object) -> Record | None:
    version = str(kube.get(CONTROLLER_INFO).get("version", ""))
    is_upstream = existing.is_upstream_image(containers(agent)[0]["image"])
    if existing.is_managed(agent) or not (is_upstream or (version and "antrea-py" not in version)):
        return None
    if (namespace := agent["metadata"]["namespace"]) != NAMESPACE:
        raise CommandError(
            f"upstream Antrea runs in the Namespace {namespace}, and antrea-py only in {NAMESPACE}"
        )
    if not (release := re.match(r"v2\.\d+\.\d+", version)):
        raise CommandError(
            f"upstream's controller reports {f'the version {version[:40]}' if version else 'no version'}, "
            "and antctl migrates from a running Antrea 2.x. Upgrade or repair it first"
        )
    saved = upstream.save(kube)
    if missing := [path for path in (CONFIG, CONTROLLER, *upstream.ROLES) if path not in saved]:
        raise CommandError(
            f"upstream's installation has no {missing[0]}: migrate by hand (docs/get-started/migrate.md)"
        )
    kept = [path for path in CREATED_BY_CONTROLLER if kube.get(path)]
    return Record(method="upstream", plugin=f"upstream Antrea {release[0]}", saved=saved, kept=kept)


def _workloads(kube: Kube, kind: str) -> list[Object]:
    return [
        each | {"apiVersion": "apps/v1", "kind": kind}
        for each in kube.items(f"/apis/apps/v1/{kind.lower()}s")
    ]
