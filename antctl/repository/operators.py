"""Decide what an object of a kind that is not analyzed may add to a cluster."""

from __future__ import annotations

import re
from typing import Final

from antctl.repository.unknowns import Hides, Unknown, subject_of
from runtime.manifestfiles import Document

OTHER_PLUGINS: Final = {
    "projectcalico.org": "Calico",
    "crd.projectcalico.org": "Calico",
    "cilium.io": "Cilium",
}
# The API groups, with their subdomains, whose objects create neither Pods nor policies.
_PASSIVE_GROUPS: Final = re.compile(
    r"|apps|autoscaling|batch|extensions|policy|(?!.*x-k8s)(.+\.)?k8s\.io|(.+\.)?("
    r"antrea\.io|bitnami\.com|cert-manager\.io|cilium\.io|containo\.us|external-secrets\.io|fluxcd\.io|"
    r"gatekeeper\.sh|istio\.io|keda\.sh|kyverno\.io|linkerd\.io|metallb\.io|onepassword\.com|"
    r"projectcalico\.org|projectcontour\.io|secrets\.hashicorp\.com|traefik\.io|cni\.cncf\.io|"
    r"secrets-store\.csi\.x-k8s\.io|backstage\.io|route\.openshift\.io)"
)
# The exceptions in those groups, and the passive kinds of other groups.
_ACTIVE_KINDS: Final = frozenset({"Gateway", "IstioOperator", "ScaledJob", "Terraform"})
_PASSIVE_KINDS: Final = re.compile(
    r"AppProject|AlertmanagerConfig|Grafana(Dashboard|Datasource|Folder)|PrometheusRule|Probe|ScrapeConfig|"
    r"(Pod|Service)Monitor|VM(Rule|Probe|\w*Scrape)|(Backend|Client)TrafficPolicy|SecurityPolicy|\w*Secret"
)
_POLICY: Final = re.compile("network_?polic", re.IGNORECASE)


def hidden_by(source: str, document: Document) -> Unknown | None:
    """Return what an object hides, or None if it does not affect connections.

    A custom resource is taken to create Pods, in its own Namespace if it names one. It is taken to create
    policies only if it mentions them.
    """
    kind, group = str(document["kind"]), str(document["apiVersion"]).rpartition("/")[0]
    metadata = document.get("metadata") or {}
    if not (metadata.get("name") or metadata.get("generateName")):
        return None  # the configuration file of a tool
    if group in OTHER_PLUGINS and kind.lower().endswith("networkpolicy"):
        text = f"is a {OTHER_PLUGINS[group]} policy, which Antrea does not enforce"
        remedy = f"rewrite it as a Kubernetes or Antrea policy, or add --exclude {kind}"
        hides, namespace = Hides.ANYTHING, ""
    elif not re.fullmatch(r"[^.]*|(.+\.)?k8s\.io", group) and _POLICY.search(
        repr([kind, document.get("spec")])
    ):
        text = "may create policies"
        remedy = "name what it creates as a further path, and leave it out with --exclude KIND/NAMESPACE/NAME"
        hides, namespace = Hides.ANYTHING, ""
    elif kind in _ACTIVE_KINDS or not (_PASSIVE_GROUPS.fullmatch(group) or _PASSIVE_KINDS.fullmatch(kind)):
        text = "may create Pods"
        remedy = (
            "name its Pods, if any, as a further path, and leave it out with --exclude KIND/NAMESPACE/NAME"
        )
        hides, namespace = Hides.PODS, str(metadata.get("namespace") or "")
    else:
        return None
    subject = subject_of(document)
    return Unknown(subject, f"{subject} {text}", remedy, hides, namespace, (document,), source=source)
