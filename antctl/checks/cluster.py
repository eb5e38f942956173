"""Check that a cluster meets Antrea's requirements before installation. Only one Linux Node is inspected."""

from __future__ import annotations

import re

from antctl.api.lookup import fetch
from antctl.api.session import Session
from antctl.checks.results import Check, Unclear
from antctl.errors import CommandError
from antctl.kube.check_namespace import CONTROL_PLANE, CheckNamespace
from antctl.kube.client import OLDEST_KUBERNETES

CNI_DIRECTORY, MODULES = "/etc/cni/net.d", "/lib/modules"
CONFIGURATION = "10-antrea.conflist"
TOOLBOX = "antrea/toolbox:1.7-0"  # upstream's
LISTED = 42  # an exit status with which the output can be read


def image(session: Session) -> str:
    """Return the image for the checks, preferring antrea-py's if a Node has it, because not every cluster can
    reach a public registry. Raises CommandError.
    """
    nodes = fetch(session, "/api/v1/nodes", "Nodes cannot be listed").get("items") or ()
    for node in nodes:
        for found in node.get("status", {}).get("images") or ():
            for name in found.get("names") or ():
                if re.search(r"(^|/)antrea-py(:[^/@]+)$", name):
                    return str(name)
    return TOOLBOX


def checks(session: Session, place: CheckNamespace) -> dict[str, Check]:
    return {
        "check-k8s-version": lambda: _version(session),
        "check-control-plane-nodes-availability": lambda: _control_plane(session),
        "check-cni-existence": lambda: _cni(place),
        "check-if-openvswitch-is-loadable": lambda: _openvswitch(place),
    }


def _version(session: Session) -> str:
    text = fetch(session, "/version", "the cluster's version cannot be read").get("gitVersion", "")
    found = re.match(r"v(\d+)\.(\d+)", text)
    if found is None or (int(found[1]), int(found[2])) < OLDEST_KUBERNETES:
        raise CommandError(f"Kubernetes {text or 'of unknown version'} is older than v1.23")
    return str(text)


def _control_plane(session: Session) -> str:
    for label in CONTROL_PLANE:
        if fetch(session, "/api/v1/nodes", "Nodes cannot be listed", {"labelSelector": label}).get("items"):
            return ""
    raise Unclear(
        "there are no control-plane Nodes: kube-apiserver may not reach Pods, which aggregated APIs and "
        "webhooks need"
    )


def _cni(place: CheckNamespace) -> str:
    """Check the Node's CNI configurations. The container runtime uses the first by name."""
    command = ["sh", "-c", f"ls {CNI_DIRECTORY} && exit {LISTED}"]
    ended = place.run("cluster-checker", command, [CNI_DIRECTORY], hostNetwork=True)
    if ended.status != LISTED:
        raise CommandError(f"{CNI_DIRECTORY} cannot be read: {ended.output}")
    files = sorted(ended.output.split())
    if not files or files[0] == CONFIGURATION:
        return "Antrea's configuration is there already" if files else ""
    if files[0] < CONFIGURATION:
        raise Unclear(
            f"{files[0]} comes before {CONFIGURATION}: its plugin is used, which is right only with "
            "trafficEncapMode: networkPolicyOnly"
        )
    return f"{CONFIGURATION} will come before {files[0]}"


def _openvswitch(place: CheckNamespace) -> str:
    """Check that the openvswitch kernel module is available, without loading it."""
    command = ["modprobe", "--dry-run", "openvswitch"]
    ended = place.run("cluster-checker", command, [MODULES], hostNetwork=True)
    if ended.status:
        raise CommandError(
            f"{ended.output or 'modprobe does not find the module'}; try `modprobe openvswitch` on the Nodes"
        )
    return ""
