"""Find the features in use that a move between upstream Antrea and antrea-py disturbs or cannot carry."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address, ip_network

from antctl.health import components
from antctl.install import existing
from antctl.install.settings import KEYS, Settings
from antctl.kube.client import (
    AGENT,
    AGGREGATOR,
    CONFIG,
    Kube,
    Object,
    abbreviate,
    annotation,
    containers,
    name_of,
    path_of,
)
from antctl.migrate import daemonsets, objects, reinstallers
from antctl.migrate.nodes import Nodes
from antctl.migrate.plan import Plan
from apis.kubernetes.enforcement import ANNOTATION, AUDIT
from client import resources

_NEWEST = (2, 7)
_NETWORKS = "k8s.v1.cni.cncf.io/networks"
_BY_HAND = "migrate by hand in a maintenance window (docs/get-started/migrate.md#migrate-by-hand)"
_POLICIES = (resources.CLUSTER_POLICIES, resources.POLICIES)
_BY_SETTING = {
    "enableBridgingMode": "Bridging: a Node's own traffic pauses while its uplink is reconnected.",
    "featureGates.ServiceExternalIP": "ServiceExternalIP: a Node's addresses go to other Nodes and back.",
    "nodePortLocal.enable": "NodePortLocal: a Node's ports are closed until its agent has restored them.",
    "multicast.enable": "Multicast: receivers miss packets until they answer the new agent's first query.",
    "flowExporter.enable": "Flow export: records of open connections may name the wrong policy.",
    "multicluster.enableGateway": "Multi-cluster: connections through a gateway break when it moves.",
}
_BY_OBJECT = {
    resources.BGP_POLICIES: "BGP: a Node's sessions restart, so routers may withdraw its routes meanwhile.",
    resources.TRAFFIC_CONTROLS: "TrafficControl: a Node's mirroring and redirection pause.",
    resources.EXTERNAL_NODES: "ExternalNodes keep their agents, which need a role "
    "(docs/operations/node-identity.md).",
}


class Recreation:
    """Selects the Pods that the other implementation cannot adopt."""

    def __init__(self, kube: Kube, settings: Settings) -> None:
        allocates = settings.alpha_gate("AntreaIPAM") and not settings.chained
        self._pools = allocates and bool(kube.items(resources.IP_POOLS.path(), limit="1"))
        self._secondary = settings.alpha_gate("SecondaryNetwork")
        self.is_needed = self._pools or self._secondary
        self.flags = ["--only-pools", *([f"--or-annotated={_NETWORKS}"] if self._secondary else [])]

    def applies_to(self, pod: Object, node: Object) -> bool:
        if self._secondary and annotation(pod, _NETWORKS):
            return True
        address, cidrs = pod["status"].get("podIP"), node["spec"].get("podCIDRs", ())
        return (
            self._pools
            and bool(address)
            and not any(ip_address(address) in ip_network(c, strict=False) for c in cidrs)
        )


def describe(kube: Kube, settings: Settings, plan: Plan) -> None:
    """Add what happens to each feature in use, in either direction."""
    plan.disruptions.append("A Node's Pods cannot open connections while its agent and Open vSwitch restart.")
    if Recreation(kube, settings).is_needed:
        plan.disruptions.append("Pods with addresses from IPPools or with secondary networks are recreated.")
        if settings.chained:
            plan.obstacles.append(f"antctl cannot recreate Pods in networkPolicyOnly mode: {_BY_HAND}.")
    if settings.encryption != "none":
        plan.obstacles.append(
            f"Moved and unmoved Nodes cannot share {settings.encryption} tunnels. "
            f"Turn encryption off for the migration, or {_BY_HAND}."
        )
    plan.disruptions += [text for key, text in _BY_SETTING.items() if settings.get(key)]
    plan.disruptions += [text for kind, text in _BY_OBJECT.items() if kube.items(kind.path(), limit="1")]
    if settings.egress_in_no_encap and kube.items(resources.EGRESSES.path(), limit="1"):
        plan.notes.append(
            "With noEncap, the stored Egresses take effect in antrea-py; Antrea v2.7 ignores them."
        )
    if settings.get("featureGates.PreferSameTrafficDistribution") is None:
        services = kube.items(resources.SERVICES.path())
        preferring = [
            s for s in services if s["spec"].get("trafficDistribution", "").startswith("PreferSame")
        ]
        if names := list(map(objects.qualified, preferring)):
            plan.notes.append(
                "By default, only antrea-py honors the trafficDistribution of the Services "
                f"{abbreviate(names)}."
            )
    rules = list(_rules(kube))
    if names := sorted({name for name, rule in rules if rule.get("l7Protocols")}):
        plan.disruptions.append(
            f"Layer 7 rules ({abbreviate(names)}): the connections that they inspect break."
        )
    if names := sorted(
        {name for name, rule in rules if rule["action"] == "Allow" and _applies_to_nodes(rule)}
    ):
        plan.losses.append(
            f"The Allow rules for Nodes in {', '.join(names)} open a host's own firewall only with upstream. "
            "If that firewall drops by default, open the same ports in it first."
        )
    by_name = [(name, rule) for name, rule in rules if any(peer.get("fqdn") for peer in rule.get("to") or ())]
    if names := sorted({name for name, rule in by_name if rule["action"] == "Allow"}):
        plan.disruptions.append(
            f"Domain names ({abbreviate(names)}): a Pod may have to resolve a name again before it can "
            "connect."
        )
    if names := sorted(
        {name for name, rule in by_name if rule["action"] != "Allow" or rule.get("l7Protocols")}
    ):
        plan.losses.append(
            "A new agent does not know the addresses of domain names. Until a name is resolved again, the "
            f"rules that deny, pass or inspect it in {', '.join(names)} do not match an address that a Pod "
            "has cached."
        )


def _rules(kube: Kube) -> Iterator[tuple[str, Object]]:
    """Yield each rule with its policy's name. A rule without ``appliedTo`` gets its policy's."""
    for policy in (policy for kind in _POLICIES for policy in kube.items(kind.path())):
        spec = policy["spec"]
        for rule in (*(spec.get("ingress") or ()), *(spec.get("egress") or ())):
            yield (
                objects.qualified(policy),
                rule | {"appliedTo": rule.get("appliedTo") or spec.get("appliedTo")},
            )


def _applies_to_nodes(rule: Object) -> bool:
    return any("nodeSelector" in each for each in rule["appliedTo"] or ())


def describe_installation(kube: Kube, saved: Mapping[str, Object], nodes: Nodes, plan: Plan) -> None:
    """Add what matters about the way in which upstream is installed."""
    agent = saved[AGENT]
    if windows := kube.items("/api/v1/nodes", labelSelector="kubernetes.io/os=windows"):
        plan.obstacles.append(
            f"antrea-py has no agent for Windows: {abbreviate(list(map(name_of, windows)))}."
        )
    if any("--hw-offload" in each.get("args", ()) for each in containers(agent)):
        plan.obstacles.append("antrea-py does not support Open vSwitch's hardware offload.")
    if (live := kube.get(AGENT)) and not existing.is_managed(live):
        served = {pod["spec"].get("nodeName") for pod in daemonsets.pods(kube, live)}
        if without := sorted(nodes.by_name.keys() - served):
            plan.obstacles.append(
                f"antrea-py needs an agent on every Linux Node, but {abbreviate(without)} has none."
            )
        elif (component := components.workload(kube, AGENT)) and component.problems:
            problem = component.problems[0]
            plan.obstacles.append(f"Upstream's agents must be ready. {problem.subject}: {problem.reason}.")
    if release := existing.helm_release(agent):
        plan.notes.append(
            f"Helm will no longer list the release {release[1]}, because uninstalling it would delete "
            "antrea-py."
        )
    reinstallers.describe(kube, saved.values(), plan)
    if kube.get(AGGREGATOR):
        plan.notes.append(
            "The flow aggregator stays. Uninstall it before you upgrade; antctl install --flows replaces it."
        )


def describe_version(kube: Kube, plugin: str, crds: Iterable[Object], plan: Plan) -> None:
    """Add what a release after the newest known one can lose. ``crds`` are antrea-py's."""
    if tuple(map(int, re.findall(r"\d+", plugin)[:2])) <= _NEWEST:
        return
    plan.losses.append(
        f"antrea-py implements Antrea up to {_NEWEST[0]}.{_NEWEST[1]}. The settings, kinds and state on the "
        f"Nodes that {plugin} has added since then are ignored, and this plan does not list them."
    )
    for crd in crds:
        for obj in objects.of_crd(kube, name_of(crd)):
            if fields := objects.unknown_fields(obj, crd):
                plan.losses.append(f"The {obj['kind']} {objects.qualified(obj)} loses {', '.join(fields)}.")


def describe_rollback(
    kube: Kube, saved: Mapping[str, Object], crds: list[Object], settings: Settings, plan: Plan
) -> None:
    """Add what has been created since the migration, and what upstream would drop or misread."""
    original = Settings(saved[CONFIG].get("data", {}))
    changed = {
        key
        for file, keys in KEYS.items()
        for key in keys
        if settings.effective(key, file) != original.effective(key, file)
    }
    if changed:
        plan.obstacles.append(
            f"These settings have changed since the migration began: {', '.join(sorted(changed))}. "
            "Change them back with antctl install --set, or in the ConfigMap antrea-config."
        )
    kinds = (resources.NETWORK_POLICIES, *_POLICIES)
    if staged := [
        each for kind in kinds for each in kube.items(kind.path()) if annotation(each, ANNOTATION) == AUDIT
    ]:
        plan.obstacles.append(
            "Upstream would enforce these staged policies: "
            f"{abbreviate(list(map(objects.qualified, staged)))}. Enforce or delete them."
        )
    for egress in kube.items(resources.EGRESSES.path()):  # upstream's CRD has these fields
        if lists := [f"spec.{key}" for key in ("egressIPs", "externalIPPools") if egress["spec"].get(key)]:
            plan.obstacles.append(
                f"Upstream would ignore {', '.join(lists)} of the Egress {name_of(egress)}. "
                "Give it one address in egressIP or externalIPPool, or delete it."
            )
    for crd in crds:
        if (old := saved.get(path_of(crd))) and old["spec"] == crd["spec"]:
            continue
        for obj in objects.instances(kube, crd):
            subject = f"{obj['kind']} {objects.qualified(obj)}"
            if old is None:
                plan.obstacles.append(f"Upstream has no such kind as the {subject}. Delete it.")
            elif fields := objects.unknown_fields(obj, old):
                plan.obstacles.append(
                    f"Upstream would ignore {', '.join(fields)} of the {subject}. Remove that."
                )
