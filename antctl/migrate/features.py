"""Compare what the previous plugin provides with what antrea-py will, and add each loss to the plan."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import ip_network

from antctl.install.settings import Settings
from antctl.kube.client import Kube, Object, abbreviate, annotation, containers, name_of
from antctl.migrate import objects, policies
from antctl.migrate.plan import Plan
from apis.networkplugins import Plugin, Sign
from client import resources

# Kubernetes' policies for administrators, by the feature gate with which antrea-py enforces them.
_GATED_POLICIES = {
    "AdminNetworkPolicy": (resources.ADMIN_NETWORK_POLICIES, resources.BASELINE_ADMIN_NETWORK_POLICIES),
    "ClusterNetworkPolicy": (resources.CLUSTER_NETWORK_POLICIES,),
}
_VERSION_TAG = re.compile(r":v?(\d{1,6})\.(\d{1,6})[^/]*$")


class Features:
    """What a plugin provides in this cluster. Methods raise CommandError."""

    def __init__(
        self, kube: Kube, plugin: Plugin, daemon_sets: Sequence[Object], nodes: Iterable[Object]
    ) -> None:
        self._kube, self._plugin, self._daemon_sets, self._nodes = kube, plugin, daemon_sets, list(nodes)

    def describe(self, plan: Plan, settings: Settings) -> None:
        plugin = self._plugin
        self._describe_unknown(plan)
        with plan.checking(f"whether {plugin.name} encrypts traffic"):
            self._describe_encryption(plan, settings)
        with plan.checking(f"{plugin.name}'s BGP sessions"):
            if evidence := self._find(plugin.bgp):
                plan.losses.append(
                    f"{plugin.name}'s BGP sessions end ({evidence}), so your routers lose their routes to "
                    "Pods and Services. Replace them with a BGPPolicy (docs/tasks/bgp.md)."
                )
        for feature, signs in plugin.features.items():
            with plan.checking(f"{plugin.name}'s {feature}"):
                if evidence := self._find(signs):
                    plan.losses.append(f"This feature of {plugin.name} ends: {feature} ({evidence}).")
        with plan.checking(f"{plugin.name}'s own policies"):
            policies.describe_foreign(self._kube, plan, plugin)
        if plugin.enforces_network_policies is not False:
            with plan.checking("the policies of policy.networking.k8s.io"):
                self._describe_gated_policies(plan, settings)
        with plan.checking(f"whether {plugin.name} leaves eBPF programs"):
            if remedy := self.ebpf_remedy():
                plan.losses.append(remedy)
        self._describe_pools(plan)

    def describe_rollback(self, plan: Plan, settings: Settings) -> None:
        with plan.checking(f"whether {self._plugin.name} will encrypt traffic"):
            if settings.encryption != "none" and not self._find(self._plugin.encryption):
                plan.losses.append(
                    "antrea-py encrypts traffic between Nodes, and antctl finds no sign that "
                    f"{self._plugin.name} will."
                )
        with plan.checking("which BGPPolicies end"):
            if names := list(map(name_of, self._kube.items(resources.BGP_POLICIES.path()))):
                plan.losses.append(f"The sessions of these BGPPolicies end: {abbreviate(names)}.")

    def ebpf_remedy(self) -> str:
        """Describe the eBPF programs that the plugin leaves, or return an empty string."""
        ebpf = self._plugin.ebpf
        if not (ebpf if isinstance(ebpf, bool) else self._find(ebpf)):
            return ""
        return (
            f"antctl does not detach {self._plugin.name}'s eBPF programs, which send DNS and other Services "
            f"to outdated endpoints. {self._plugin.ebpf_remedy}"
        )

    def _describe_encryption(self, plan: Plan, settings: Settings) -> None:
        if not (evidence := self._find(self._plugin.encryption)):
            return
        if settings.encryption == "none":
            plan.losses.append(
                f"{self._plugin.name} encrypts traffic between Nodes ({evidence}), and that ends. To keep "
                "traffic encrypted, add --set trafficEncryptionMode=wireGuard."
            )
        else:
            plan.notes.append(f"Traffic between Nodes stays encrypted, with {settings.encryption}.")

    def _describe_pools(self, plan: Plan) -> None:
        """A cut-over needs the pools' ranges when the plugin and all Pods have stopped, which is too late."""
        for pool in objects.of_crd(self._kube, self._plugin.pools) if self._plugin.pools else ():
            try:
                ip_network(str(pool.get("spec", {}).get("cidr")), strict=False)
            except ValueError:
                plan.obstacles.append(
                    f"The {pool['kind']} {name_of(pool)} has no valid spec.cidr. Correct it, or delete it."
                )

    def _describe_unknown(self, plan: Plan) -> None:
        plugin = self._plugin
        answers = {"encryption": plugin.encryption, "its own policies": plugin.policies, "BGP": plugin.bgp}
        if unknown := [feature for feature, answer in answers.items() if answer is None]:
            plan.losses.append(
                f"antctl cannot tell whether {plugin.name} provides any of these, which would end: "
                f"{', '.join(unknown)}."
            )
        if not plugin.newest or not self._daemon_sets:
            return
        known = f"antctl knows {plugin.name} up to {plugin.newest[0]}.{plugin.newest[1]}"
        image = containers(self._daemon_sets[0])[0]["image"]
        if not (tag := _VERSION_TAG.search(image.partition("@")[0])):
            plan.notes.append(f"{known}, and cannot tell the version of the image {image}.")
        elif (int(tag[1]), int(tag[2])) > plugin.newest:
            plan.losses.append(
                f"{known}, but this is {tag[1]}.{tag[2]}. The plan may miss some of its features, and some "
                "of its state may stay on the Nodes."
            )

    def _describe_gated_policies(self, plan: Plan, settings: Settings) -> None:
        for gate, kinds in _GATED_POLICIES.items():
            names = [name_of(each) for kind in kinds for each in self._kube.items(kind.path())]
            if names and not settings.alpha_gate(gate, "controller"):
                plan.losses.append(
                    f"These policies of policy.networking.k8s.io will not be enforced: {', '.join(names)}. "
                    f"To enforce them, add --set featureGates.{gate}=true."
                )

    def _find(self, signs: Iterable[Sign] | None) -> str:
        """Return the places that show one of the signs, or an empty string. Values can be secret."""
        found = (
            place
            for sign in signs or ()
            for place, value in self._values(sign)
            if re.search(sign.pattern, value)
        )
        return abbreviate(list(dict.fromkeys(found)), 3)

    def _values(self, sign: Sign) -> Iterator[tuple[str, str]]:
        if sign.source == "annotation":
            for node in self._nodes:
                yield f"the Node annotation {sign.key}", annotation(node, sign.key)
        elif sign.source == "resource":
            for obj in objects.of_crd(self._kube, sign.key):
                yield f"{obj['kind']} {objects.qualified(obj)}", json.dumps(obj.get("spec", {}))
        else:
            for value in self._settings(sign.key):
                yield f"the setting {sign.key}", value

    def _settings(self, key: str) -> Iterator[str]:
        for daemon_set in self._daemon_sets:
            variables = [each for container in containers(daemon_set) for each in container.get("env", ())]
            # A value from a Secret or a ConfigMap is not read, and counts as turned on.
            yield from (
                each.get("value", "true" if "valueFrom" in each else "")
                for each in variables
                if each["name"] == key
            )
            if name := self._plugin.config_map:
                path = f"/api/v1/namespaces/{daemon_set['metadata']['namespace']}/configmaps/{name}"
                yield self._kube.get(path).get("data", {}).get(key, "")
