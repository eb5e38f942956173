"""Parse a Pod's network selections, and the NetworkAttachmentDefinitions that they name."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Sequence
from ipaddress import ip_address, ip_interface, ip_network
from typing import Annotated, Any, Literal

import msgspec

from agent.config.secondarynetwork import LINK_NAME
from agent.net.mtu import MINIMUM_MTU
from apis.antrea.ippools import ALLOWED_NAMESPACES, split_list
from client.errors import ApiError
from client.rest import RestClient
from runtime.text import abbreviate

NETWORKS = "k8s.v1.cni.cncf.io/networks"
RESOURCE_NAME = "k8s.v1.cni.cncf.io/resourceName"
MAX_NETWORKS = 16  # for one Pod
MAX_IGNORED = 10  # settings that one warning lists

_OBJECT_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
_UNICAST_MAC = re.compile(r"(?!(00:){5}00)[0-9a-f][02468ace](:[0-9a-f]{2}){5}")


class NetworkError(Exception):
    """A secondary interface cannot be configured. The message is meant for the Pod's owner."""


class Selection(msgspec.Struct, frozen=True):
    """One entry of the networks annotation."""

    name: str
    namespace: str = ""
    interface: str = ""
    mac: str = ""

    @property
    def network(self) -> str:
        return f"{self.namespace}/{self.name}"


def parse_selections(text: str, namespace: str) -> list[Selection]:
    """Parse a JSON list, or ``[NAMESPACE/]NAME[@INTERFACE],...``. Raises NetworkError."""
    try:
        if _is_json(text):
            entries = msgspec.json.decode(text, type=list[Selection])
        else:
            entries = [_parse_short(part) for part in text.split(",", MAX_NETWORKS) if text.strip()]
        if len(entries) > MAX_NETWORKS:
            raise ValueError(f"a Pod can have at most {MAX_NETWORKS} secondary networks")
        selections = [_normalize(entry, namespace) for entry in entries]
        names = [entry.interface for entry in selections if entry.interface]
        if len(names) != len(set(names)):
            raise ValueError("two networks have the same interface name")
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        raise NetworkError(f"the annotation {NETWORKS} is invalid: {error}") from error
    return selections


def ignored_selection_keys(text: str) -> dict[int, list[str]]:
    """Return the unsupported keys of a valid annotation's entries, by the entry's position."""
    entries = msgspec.json.decode(text, type=list[dict[str, msgspec.Raw]]) if _is_json(text) else []
    return {
        position: sorted(entry.keys() - Selection.__struct_fields__) for position, entry in enumerate(entries)
    }


def describe_ignored(names: Sequence[str], where: str) -> list[str]:
    """Return one warning about unsupported settings, or none if there are no ``names``."""
    if not names:
        return []
    listed = abbreviate([name[:60] for name in names], MAX_IGNORED)
    return [f"Antrea ignores unsupported settings in {where}; correct or remove: {listed}"]


def _is_json(text: str) -> bool:
    return text.lstrip().startswith(("[", "{"))


def _parse_short(text: str) -> Selection:
    network, _, interface = text.partition("@")
    namespace, _, name = network.rpartition("/")
    return Selection(name.strip(), namespace.strip(), interface.strip())


def _normalize(entry: Selection, namespace: str) -> Selection:
    namespace, mac = entry.namespace or namespace, entry.mac.lower().replace("-", ":")
    for name in (entry.name, namespace):
        if not _OBJECT_NAME.fullmatch(name):
            raise ValueError(f"{name[:80]!r} is not the name of a network or Namespace")
    if entry.interface and not LINK_NAME.fullmatch(entry.interface):
        raise ValueError(f"{entry.interface[:80]!r} is not an interface name of at most 15 characters")
    if mac and not _UNICAST_MAC.fullmatch(mac):
        raise ValueError(f"{mac[:80]!r} is not a unicast MAC address")
    return Selection(entry.name, namespace, entry.interface, mac)


class StaticAddress(msgspec.Struct):
    address: str
    gateway: str = ""

    def __post_init__(self) -> None:
        ip_interface(self.address)
        if self.gateway:
            ip_address(self.gateway)


class Route(msgspec.Struct):
    dst: str
    gw: str = ""

    def __post_init__(self) -> None:
        ip_network(self.dst, strict=False)
        if self.gw:
            ip_address(self.gw)


class IPAM(msgspec.Struct):
    type: Literal["antrea", ""] = ""
    ippools: list[str] = []
    addresses: Annotated[list[StaticAddress], msgspec.Meta(max_length=16)] = []
    routes: Annotated[list[Route], msgspec.Meta(max_length=64)] = []
    dns: dict[str, str | list[str]] = {}

    def __post_init__(self) -> None:
        if self.type and not (self.ippools or self.addresses):
            raise ValueError("at least one Antrea IPPool or static address must be specified")


class Network(msgspec.Struct, rename="camel"):
    """The CNI configuration in a NetworkAttachmentDefinition."""

    network_type: Literal["vlan", "sriov"]
    mtu: Annotated[int, msgspec.Meta(ge=0, le=65535)] = 0
    vlan: Annotated[int, msgspec.Meta(ge=0, le=4094)] = 0
    ipam: IPAM | None = None
    resource_name: str = ""  # from the annotation
    ignored: list[str] = []  # the settings that have no effect

    def __post_init__(self) -> None:
        if 0 < self.mtu < MINIMUM_MTU[4]:
            raise ValueError(f"mtu must be at least {MINIMUM_MTU[4]}")


_COMMON_KEYS = ("cniVersion", "cniVersions", "name")
_LIST_KEYS = (*_COMMON_KEYS, "plugins")
_PLUGIN_KEYS = (*_COMMON_KEYS, "type", "networkType", "mtu", "vlan", "ipam")
_NESTED_KEYS = {
    "ipam": IPAM.__struct_fields__,
    "addresses": StaticAddress.__struct_fields__,
    "routes": Route.__struct_fields__,
}


def _select_keys(value: Any, keys: Sequence[str], ignored: list[str], prefix: str = "") -> Any:
    """Return a JSON value with only the supported ``keys``, and add the others to ``ignored``.

    As in Go, the case of a key does not matter. Skipping "VLAN" would put the Pod on the untagged network.
    """
    if isinstance(value, list):
        return [_select_keys(each, keys, ignored, prefix) for each in value]
    if not isinstance(value, dict):
        return value
    known, selected = {key.lower(): key for key in keys}, {}
    for written, item in value.items():
        if (key := known.get(written.lower())) is None:
            ignored.append(prefix + written)
        elif key in _NESTED_KEYS:
            selected[key] = _select_keys(item, _NESTED_KEYS[key], ignored, f"{prefix}{key}.")
        else:
            selected[key] = item
    return selected


def _repeated_keys(text: str) -> list[str]:
    """Return the keys that occur twice in one JSON object. Only the last value counts."""
    repeated: list[str] = []

    def inspect(pairs: list[tuple[str, Any]]) -> None:
        repeated.extend(key for key, count in Counter(key.lower() for key, _ in pairs).items() if count > 1)

    json.loads(text, object_pairs_hook=inspect)
    return repeated


def _plugin_type(plugin: dict[str, Any]) -> Any:
    return _select_keys(plugin, ["type"], []).get("type")


class _PluginList(msgspec.Struct):
    plugins: list[dict[str, Any]] | None = None


def _parse_config(text: str) -> Network | None:
    """Parse one plugin's configuration or a list of plugins. Return None if no plugin is antrea."""
    config = msgspec.json.decode(text, type=dict[str, Any])
    ignored: list[str] = []
    if _plugin_type(config) != "antrea":
        plugins = msgspec.convert(_select_keys(config, _LIST_KEYS, ignored), _PluginList).plugins or []
        types = [_plugin_type(plugin) for plugin in plugins]
        if "antrea" not in types:
            return None
        own = types.index("antrea")
        config = plugins[own]
        ignored = [f"{key} outside plugins" for key in ignored]
        ignored += [f"plugins[{index}] ({name})" for index, name in enumerate(types) if index != own]
    network = msgspec.convert(_select_keys(config, _PLUGIN_KEYS, ignored), Network)
    ignored += [f"repeated key {key}" for key in _repeated_keys(text)]
    if network.network_type == "sriov" and network.vlan:
        ignored.append("vlan with networkType sriov")
    network.ignored = list(dict.fromkeys(ignored))
    return network


async def fetch_network(
    client: RestClient, selection: Selection, namespace: str, isolated: bool
) -> Network | None:
    """Return the network for a Pod of ``namespace``, or None if it belongs to another CNI plugin.

    Raises NetworkError, ApiError and ConnectionFailed.
    """
    path = f"/apis/k8s.cni.cncf.io/v1/namespaces/{selection.namespace}/network-attachment-definitions"
    try:
        definition = msgspec.json.decode(await client.get(f"{path}/{selection.name}"))
    except ApiError as error:
        if error.status != 404:
            raise
        raise NetworkError(
            "the NetworkAttachmentDefinition does not exist: create it or correct the name"
        ) from error
    return read_network(definition, namespace, isolated)


def read_network(definition: dict[str, Any], namespace: str, isolated: bool) -> Network | None:
    """Decode a NetworkAttachmentDefinition. If ``isolated``, other Namespaces need explicit permission."""
    try:
        network = _parse_config(definition.get("spec", {}).get("config") or "{}")
    except (msgspec.MsgspecError, RecursionError) as error:
        raise NetworkError(f"spec.config of the NetworkAttachmentDefinition is invalid: {error}") from error
    if network is None:
        return None
    annotations = definition["metadata"].get("annotations") or {}
    allowed = [definition["metadata"]["namespace"], *split_list(annotations.get(ALLOWED_NAMESPACES, ""))]
    if (isolated or ALLOWED_NAMESPACES in annotations) and namespace not in allowed:
        raise NetworkError(
            f"Namespace {namespace} may not use it: add the Namespace to the annotation {ALLOWED_NAMESPACES} "
            "of the NetworkAttachmentDefinition"
        )
    network.resource_name = annotations.get(RESOURCE_NAME, "")
    if network.network_type == "sriov" and not network.resource_name:
        raise NetworkError(f"an SR-IOV NetworkAttachmentDefinition needs the annotation {RESOURCE_NAME}")
    if network.network_type == "vlan" and network.resource_name:
        network.ignored.append(f"{RESOURCE_NAME} with networkType vlan")
    return network
