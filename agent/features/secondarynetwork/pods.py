"""Read a Pod's network annotations, and build its network-status and its warnings."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import msgspec

from agent.features.secondarynetwork.networks import (
    NETWORKS,
    describe_ignored,
    ignored_selection_keys,
    parse_selections,
)
from agent.features.secondarynetwork.store import Interface
from agent.net.model import IPAddress, PodInterface

NETWORK_STATUS = "k8s.v1.cni.cncf.io/network-status"


class Annotations(msgspec.Struct, frozen=True):
    networks: str = msgspec.field(name=NETWORKS, default="")
    status: str = msgspec.field(name=NETWORK_STATUS, default="")
    config_hash: str = msgspec.field(name="kubernetes.io/config.hash", default="")


class _StatusEntry(msgspec.Struct):
    name: str = ""


class Pod(msgspec.Struct, frozen=True):
    namespace: str
    name: str
    uid: str
    annotations: Annotations = Annotations()
    has_ip: bool = False  # from the status; all CNI plugins have finished by then

    @property
    def has_own_status(self) -> bool:
        """Whether an agent wrote network-status. Multus adds the Namespace to the names of networks."""
        try:
            entries = msgspec.json.decode(self.annotations.status, type=list[_StatusEntry])
        except (msgspec.DecodeError, RecursionError):
            return False
        return len(entries) > 1 and entries[0].name == "antrea" and not any("/" in e.name for e in entries)

    def owns(self, primary: PodInterface) -> bool:
        """Return whether the sandbox is this Pod's. The runtime knows a static Pod by its hash."""
        return primary.pod_uid in ("", self.uid, self.annotations.config_hash)


class _Status(msgspec.Struct, frozen=True):
    pod_ip: str = msgspec.field(name="podIP", default="")


class _PodObject(msgspec.Struct):
    metadata: Pod
    status: _Status = _Status()


def read_pod(raw: bytes | msgspec.Raw) -> Pod:
    pod = msgspec.json.decode(raw, type=_PodObject)
    return msgspec.structs.replace(pod.metadata, has_ip=bool(pod.status.pod_ip))


def network_warnings(pod: Pod, interfaces: Sequence[Interface]) -> list[str]:
    """Describe the input that had no effect, after the Pod's annotation was applied without an error."""
    text, warnings = pod.annotations.networks, []
    selections, keys = parse_selections(text, pod.namespace), ignored_selection_keys(text)
    for position, selection in enumerate(selections):
        found = []
        if own := [each for each in interfaces if each.selection == selection]:
            found = [warning for each in own for warning in each.warnings]
            found += describe_ignored(keys.get(position, ()), f"the annotation {NETWORKS}")
        elif pod.has_ip and f'"{selection.network}"' not in pod.annotations.status:  # as Multus reports it
            found = [
                "Antrea creates no interface, because spec.config of the NetworkAttachmentDefinition has no "
                'plugin with "type": "antrea": correct the type, or use Multus for other plugins'
            ]
        warnings += [f"secondary network {selection.network}: {warning}" for warning in found]
    return warnings


def network_status(
    primary: PodInterface, gateways: Sequence[IPAddress], interfaces: Sequence[Interface]
) -> str:
    entries: list[dict[str, Any]] = [
        {
            "name": "antrea",
            "interface": primary.ifname,
            "ips": [str(ip) for ip in primary.ips],
            "mac": primary.mac,
            "default": True,
            "dns": {},
            "gateway": [str(ip) for ip in gateways],
        }
    ]
    for each in interfaces:
        entries.append(
            {
                "name": each.selection.name,
                "interface": each.ifname,
                "ips": each.ips,
                "mac": each.mac,
                "dns": each.dns,
            }
        )
        if each.device is not None:
            pci = {"pci-address": each.device.pci_address}
            entries[-1]["device-info"] = {"type": "pci", "version": "1.1.0", "pci": pci}
    return json.dumps(entries, indent=4)
