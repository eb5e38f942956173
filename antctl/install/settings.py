"""The configuration files of the ConfigMap antrea-config, and changes to them."""

from __future__ import annotations

import copy
import json
from collections.abc import Mapping
from difflib import get_close_matches
from typing import Any

from agent import config as agent_config
from agent.config.modes import modes
from antctl.errors import CommandError
from antctl.kube import manifests
from antctl.kube.client import CONFIG, Object
from apis.cni import network_problem
from controller import config as controller_config
from runtime import config, configkeys, userfiles, yamlwriting
from runtime.config import Section
from runtime.configkeys import Key
from runtime.errors import ConfigurationError
from runtime.features import GATES, GROUPS, REMOVED

FILES = {"agent": "antrea-agent.conf", "controller": "antrea-controller.conf"}
_SHAPES: dict[str, type[Section]] = {
    "agent": agent_config.AgentConfig,
    "controller": controller_config.ControllerConfig,
}
_CONFLIST = "antrea-cni.conflist"
_REMEDY = "Correct it with: kubectl -n kube-system edit configmap antrea-config"
# These identify one process, or must match the manifests' mounts and probes. --set does not change them.
FIXED_KEYS = frozenset({
    "antreaClientConnection", "antreaNamespace", "apiAddress", "clientConnection", "cniDataDir", "cniSocket",
    "externalNode", "hostProcPathPrefix", "nodeName", "nodeType", "ovsRunDir", "runDir",
})  # fmt: skip


def _keys(shape: type[Section], letter: str) -> dict[str, Key]:
    """Return a daemon's keys, with one for each of its feature gates."""
    keys = configkeys.keys(shape)
    del keys["featureGates"]
    gates = {name: gate.default for name, gate in {**GATES, **REMOVED}.items() if gate.is_read_by(letter)}
    return keys | {f"featureGates.{name}": Key(bool, gates.get(name)) for name in (*gates, *GROUPS)}


KEYS = {"agent": _keys(_SHAPES["agent"], "A"), "controller": _keys(_SHAPES["controller"], "C")}


class Settings:
    """``stored`` is the data of the cluster's ConfigMap. Keys are dotted paths. Raises CommandError."""

    def __init__(self, stored: Mapping[str, str]) -> None:
        packaged: dict[str, str] = manifests.own_objects([manifests.BASE])[CONFIG]["data"]
        self._texts = packaged | dict(stored)
        self._values = {component: _parse(self._texts, component) for component in FILES}
        self._original = copy.deepcopy(self._values)

    def get(self, key: str, component: str = "agent") -> Any:
        """Return the value that a file sets, or None."""
        value: Any = self._values[component]
        for name in key.split("."):
            value = value.get(name) if isinstance(value, dict) else None
        return value

    def effective(self, key: str, component: str = "agent") -> Any:
        """Return the value that the daemon uses, which may be the default."""
        value = self.get(key, component)
        if value is None and (gate := GATES.get(key.removeprefix("featureGates."))):
            groups = (group for group, stage in GROUPS.items() if stage is gate.stage)
            value = next((self.get(f"featureGates.{group}", component) for group in groups), None)
        return KEYS[component][key].effective(value)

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
        """Handle ``--set KEY=VALUE``. The value null restores the default. Call ``validate`` afterwards."""
        key, equals, text = assignment.partition("=")
        if not equals:
            raise CommandError(f"--set {assignment}: write KEY=VALUE, such as trafficEncapMode=noEncap")
        component, path = self._resolve(key)[0]
        if path.partition(".")[0] in FIXED_KEYS and text != "null":
            raise CommandError(f"--set {key}: the manifests depend on this key's default; leave it out")
        try:
            self.set(key, KEYS[component][path].parse(text, f"--set {key}"))
        except ConfigurationError as error:
            raise CommandError(str(error)) from error

    def _resolve(self, key: str) -> list[tuple[str, str]]:
        """Return each component that has the key, with the key's path in its file."""
        candidates = ((component, key.removeprefix(f"{component}.")) for component in FILES)
        if found := [(component, path) for component, path in candidates if path in KEYS[component]]:
            return found
        known = [path for keys in KEYS.values() for path in keys]
        hint = "".join(f" Did you mean {each}?" for each in get_close_matches(key, known, 1))
        raise CommandError(f"--set: unknown key {key!r}.{hint} docs/reference/configuration lists all keys.")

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
    def egress_in_no_encap(self) -> bool:
        """Whether Egresses take effect with noEncap, where 0.2.0 and Antrea v2.7 ignore them."""
        no_encap = str(self.get("trafficEncapMode")).lower() == "noencap"
        return no_encap and bool(self.effective("featureGates.Egress")) and not self.get("enableBridgingMode")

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
        return bool(self.effective(f"featureGates.{name}", component))

    def validate(self) -> None:
        """Reject files with which a daemon would not start, or which contradict each other."""
        agent, controller = self._parsed()
        if not self.chained:
            _check_conflist(self._texts[_CONFLIST])
        if agent.encryption == "ipsec" and agent.config.ipsec.certificates and not self.signs_certificates:
            raise CommandError("ipsec.authenticationMode=cert needs --set featureGates.IPsecCertAuth=true")
        port = controller.config.api_port
        changed = any(self._original[each].get("apiPort") != self.get("apiPort", each) for each in FILES)
        if changed and port == agent.config.api_port:
            raise CommandError(
                f"the agent and the controller share a Node's ports, so both cannot have apiPort {port}: "
                "set agent.apiPort or controller.apiPort"
            )

    def warnings(self) -> list[str]:
        """Return the daemons' warnings about keys and values that they ignore."""
        agent, controller = self._parsed()
        return [*agent.notes, *controller.notes]

    def modes(self) -> dict[str, str]:
        """Return the settings in which all Nodes must agree."""
        return modes(self._parsed()[0])

    def _parsed(self) -> tuple[agent_config.Settings, controller_config.Settings]:
        files, agent, controller = self.data(), FILES["agent"], FILES["controller"]
        try:
            return agent_config.parse(files[agent], agent), controller_config.parse(
                files[controller], controller
            )
        except ConfigurationError as error:
            raise CommandError(f"{error} Use --set KEY=VALUE, or --set KEY=null for the default.") from error

    def data(self) -> dict[str, str]:
        """Return the ConfigMap's data. A file without changes keeps its text, including comments."""
        for component in FILES:
            _parse(self._texts, component, strict=True)  # a rewrite would drop one of two equal keys
        return self._texts | {
            name: yamlwriting.dump({k: v for k, v in values.items() if v not in (None, {})})
            for component, name in FILES.items()
            if (values := self._values[component]) != self._original[component]
        }


def _parse(texts: Mapping[str, str], component: str, strict: bool = False) -> Object:
    name = FILES[component]
    try:
        values = config.document(texts[name], _SHAPES[component], name, strict=strict) or {}
    except userfiles.UserFileError as error:
        raise CommandError(f"{error}. {_REMEDY}") from error
    if not isinstance(values, dict):
        raise CommandError(f"{name} is not a mapping of keys to values. {_REMEDY}")
    return values


def _check_conflist(text: str) -> None:
    try:
        document = json.loads(text.encode())
    except (ValueError, RecursionError) as error:
        raise CommandError(f"{_CONFLIST} is not valid JSON: {error}. {_REMEDY}") from error
    plugins = document.get("plugins") if isinstance(document, dict) else None
    if not isinstance(plugins, list) or not any(
        isinstance(each, dict) and each.get("type") == "antrea" for each in plugins
    ):
        raise CommandError(f'{_CONFLIST} has no plugin with the type "antrea". {_REMEDY}')
    if problem := network_problem(document):
        raise CommandError(f"{_CONFLIST} {problem}. {_REMEDY}")
