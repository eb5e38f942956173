"""Parse a Pod's network selections, and the NetworkAttachmentDefinitions that they name."""

from __future__ import annotations

import re
from ipaddress import ip_address, ip_interface, ip_network
from typing import Annotated, Any, Literal

import msgspec

from agent.config.secondarynetwork import LINK_NAME
from apis.antrea.ippools import ALLOWED_NAMESPACES, split_list
from client.errors import ApiError
from client.rest import RestClient

NETWORKS = "k8s.v1.cni.cncf.io/networks"
RESOURCE_NAME = "k8s.v1.cni.cncf.io/resourceName"
MAX_NETWORKS = 16  # for one Pod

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
        if text.lstrip().startswith(("[", "{")):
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
        config = msgspec.json.decode(definition.get("spec", {}).get("config") or "{}", type=dict[str, Any])
        # Go ignores the case of keys. Skipping "VLAN" would put the Pod on the untagged network.
        config = {
            "networkType" if key.lower() == "networktype" else key.lower(): config[key] for key in config
        }
        if config.get("type") != "antrea":
            return None
        network = msgspec.convert(config, Network)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise NetworkError(f"spec.config of the NetworkAttachmentDefinition is invalid: {error}") from error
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
    return network
