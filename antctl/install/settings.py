"""The configuration files of the ConfigMap antrea-config, and changes to them."""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from typing import Any

import yaml

from antctl.errors import CommandError
from antctl.install import manifests
from antctl.install.kube import CONFIG, Object
from runtime import userfiles
from runtime.errors import ConfigurationError
from runtime.periods import PERIODS, Period

FILES = {"agent": "antrea-agent.conf", "controller": "antrea-controller.conf"}
_CHOICES = {
    "hostNetworkMode": ("iptables", "nftables"),
    "ipsec.authenticationMode": ("psk", "cert"),
    "multicluster.trafficEncryptionMode": ("none", "wireGuard"),
    "newPodsWithoutController": ("Wait", "Start"),
    "ovsDatapathType": ("system", "netdev"),
    "trafficEncapMode": ("encap", "noEncap", "hybrid", "networkPolicyOnly"),
    "trafficEncryptionMode": ("none", "ipsec", "wireGuard"),
    "tunnelType": ("geneve", "vxlan", "gre", "stt"),
}
_LOWEST_PORTS = {"apiPort": 1, "clusterPort": 0, "tunnelPort": 0}
_TYPES = {bool: "true or false", int: "a whole number", list: "a list, such as [a, b]"}
_COMMENTED_KEY = re.compile(r"^#(?=\w|  )", re.MULTILINE)


class Settings:
    """``stored`` is the data of the cluster's ConfigMap. Keys are dotted paths. Raises CommandError."""

    def __init__(self, stored: Mapping[str, str]) -> None:
        packaged: dict[str, str] = manifests.own_objects([manifests.BASE])[CONFIG]["data"]
        self._texts = packaged | dict(stored)
        self._defaults = {
            component: dict(_flatten(_parse(_COMMENTED_KEY.sub("", packaged[name]), name)))
            for component, name in FILES.items()
        }
        self._values = {component: _parse(self._texts[name], name) for component, name in FILES.items()}
        self._original = copy.deepcopy(self._values)

    def get(self, key: str, component: str = "agent") -> Any:
        """Return the value that a file sets, or None."""
        return dict(_flatten(self._values[component])).get(key)

    def effective(self, key: str, component: str = "agent") -> Any:
        value = self.get(key, component)
        return self._defaults[component][key] if value in (None, "") else value

    def set(self, key: str, value: Any) -> None:
        """Set a key in every file that has it, or only in one with the prefix agent. or controller."""
        for component, path in self._resolve(key):
            *parents, leaf = path.split(".")
            section = self._values[component]
            for parent in parents:
                if not isinstance(section.get(parent), dict):
                    section[parent] = {}
                section = section[parent]
            if value is None:
                section.pop(leaf, None)
            else:
                section[leaf] = value

    def assign(self, assignment: str) -> None:
        """Handle ``--set KEY=VALUE``. The value null restores the default."""
        key, equals, text = assignment.partition("=")
        if not equals:
            raise CommandError(f"--set {assignment}: write KEY=VALUE, such as trafficEncapMode=noEncap")
        component, path = self._resolve(key)[0]
        expected = type(self._defaults[component][path])
        value: Any = text
        if text == "null":
            value = None
        elif path in _CHOICES:
            value = next((each for each in _CHOICES[path] if each.lower() == text.lower()), None)
            if value is None:
                raise CommandError(f"--set {assignment}: use one of {', '.join(_CHOICES[path])}")
        elif path in PERIODS:
            value = parse_period(PERIODS[path], text)
        elif expected is not str:
            try:
                value = userfiles.document(text, f"--set {key}")
            except userfiles.UserFileError as error:
                raise CommandError(str(error)) from error
            if expected in _TYPES and type(value) is not expected:
                raise CommandError(f"--set {assignment}: the value must be {_TYPES[expected]}")
            if path in _LOWEST_PORTS and not _LOWEST_PORTS[path] <= value <= 65535:
                raise CommandError(f"--set {assignment}: use a port from {_LOWEST_PORTS[path]} to 65535")
        self.set(key, value)

    def _resolve(self, key: str) -> list[tuple[str, str]]:
        """Return each component that has the key, with the key's path in its file."""
        candidates = ((component, key.removeprefix(f"{component}.")) for component in FILES)
        if found := [
            (component, path) for component, path in candidates if path in self._defaults[component]
        ]:
            return found
        known = [path for defaults in self._defaults.values() for path in defaults]
        hint = "".join(f" Did you mean {each}?" for each in get_close_matches(key, known, 1))
        raise CommandError(f"--set: unknown key {key!r}.{hint} deploy/base/config lists all keys.")

    def enable_flows(self) -> None:
        """Export flow records to the aggregator, unless that would replace the user's own collector."""
        key, service = "flowExporter.flowCollectorAddr", "flow-aggregator/flow-aggregator"
        collector = self.get(key) or self.get("flowCollectorAddr") or f"{service}:14739:grpc"
        if str(collector).partition(":")[0] != service:
            raise CommandError(
                f"--flows: agents already export to {collector}. To use the aggregator, add --set {key}=null"
            )
        self.set("featureGates.FlowExporter", True)
        self.set("flowExporter.enable", True)
        self.set(key, collector)

    @property
    def chained(self) -> bool:
        """Whether another CNI plugin provides the Pod network."""
        return str(self.get("trafficEncapMode")).lower() == "networkpolicyonly"

    @property
    def userspace(self) -> bool:
        return bool(self.get("ovsDatapathType") == "netdev")

    @property
    def encryption(self) -> str:
        """none, ipsec or wireguard."""
        return (
            "ipsec" if self.get("enableIPSecTunnel") else str(self.effective("trafficEncryptionMode")).lower()
        )

    @property
    def signs_certificates(self) -> bool:
        return self.alpha_gate("IPsecCertAuth", "controller")

    @property
    def allocates_pod_cidrs(self) -> bool:
        return bool(self.get("nodeIPAM.enableNodeIPAM", "controller"))

    def alpha_gate(self, name: str, component: str = "agent") -> bool:
        gate = self.get(f"featureGates.{name}", component)
        return bool(self.get("featureGates.AllAlpha", component) if gate is None else gate)

    def validate(self) -> None:
        """Reject combinations for which there are no working manifests."""
        if self.allocates_pod_cidrs and not self.get("nodeIPAM.clusterCIDRs", "controller"):
            raise CommandError("nodeIPAM.enableNodeIPAM needs --set 'nodeIPAM.clusterCIDRs=[CIDR]'")
        tunnels = str(self.effective("trafficEncapMode")).lower() == "encap"
        if self.encryption != "none" and (self.userspace or not tunnels):
            raise CommandError(
                "trafficEncryptionMode needs trafficEncapMode=encap, and ovsDatapathType=system with the "
                "module openvswitch on every Node"
            )
        certificates = str(self.get("ipsec.authenticationMode")).lower() == "cert"
        if self.encryption == "ipsec" and certificates and not self.signs_certificates:
            raise CommandError("ipsec.authenticationMode=cert needs --set featureGates.IPsecCertAuth=true")
        if self.get("enableBridgingMode"):
            required = {
                "featureGates.AntreaIPAM=true": self.alpha_gate("AntreaIPAM"),
                "trafficEncapMode=noEncap": str(self.get("trafficEncapMode")).lower() == "noencap",
                "noSNAT=true": self.get("noSNAT"),
            }
            if missing := [f"--set {setting}" for setting, present in required.items() if not present]:
                raise CommandError(f"enableBridgingMode needs {' '.join(missing)}")
        nftables = str(self.get("hostNetworkMode")).lower() == "nftables"
        if nftables and not self.alpha_gate("NFTablesHostNetworkMode"):
            raise CommandError(
                "hostNetworkMode=nftables needs --set featureGates.NFTablesHostNetworkMode=true"
            )
        if self.alpha_gate("Multicluster"):
            self._validate_multicluster()

    def _validate_multicluster(self) -> None:
        if not (self.get("multicluster.enableGateway") or self.get("multicluster.enable")):
            if self.get("multicluster.enableStretchedNetworkPolicy"):
                raise CommandError(
                    "multicluster.enableStretchedNetworkPolicy needs --set multicluster.enableGateway=true"
                )
        elif self.encryption != "none":
            raise CommandError("multicluster.enableGateway needs trafficEncryptionMode=none")
        elif self.userspace and str(self.get("multicluster.trafficEncryptionMode")).lower() == "wireguard":
            raise CommandError("multicluster.trafficEncryptionMode=wireGuard needs ovsDatapathType=system")

    def data(self) -> dict[str, str]:
        """Return the ConfigMap's data. A file without changes keeps its text, including comments."""
        return self._texts | {
            name: yaml.safe_dump({k: v for k, v in values.items() if v not in (None, {})}, sort_keys=False)
            for component, name in FILES.items()
            if (values := self._values[component]) != self._original[component]
        }


def parse_period(period: Period, text: str) -> str:
    """Return the value of ``--set`` if the daemon accepts it. Raises CommandError."""
    try:
        period.check(text, "--set")
    except ConfigurationError as error:
        raise CommandError(str(error)) from None
    return text


def _parse(text: str, name: str) -> Object:
    remedy = "Correct it with: kubectl -n kube-system edit configmap antrea-config"
    try:
        values = userfiles.document(text, name) or {}
    except userfiles.UserFileError as error:
        raise CommandError(f"{error}. {remedy}") from error
    if not isinstance(values, dict):
        raise CommandError(f"{name} is not a mapping of keys to values. {remedy}")
    return values


def _flatten(section: Object, prefix: str = "") -> Iterator[tuple[str, Any]]:
    for key, value in section.items():
        if isinstance(value, dict) and value:
            yield from _flatten(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", value
