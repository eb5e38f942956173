"""Read a Pod's network annotations, and build its network-status."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import msgspec

from agent.features.secondarynetwork.networks import NETWORKS
from agent.features.secondarynetwork.store import Interface
from agent.net.model import IPAddress, PodInterface

NETWORK_STATUS = "k8s.v1.cni.cncf.io/network-status"


class Annotations(msgspec.Struct, frozen=True):
    networks: str = msgspec.field(name=NETWORKS, default="")
    status: str = msgspec.field(name=NETWORK_STATUS, default="")
    config_hash: str = msgspec.field(name="kubernetes.io/config.hash", default="")


class Pod(msgspec.Struct, frozen=True):
    namespace: str
    name: str
    uid: str
    annotations: Annotations = Annotations()

    def owns(self, primary: PodInterface) -> bool:
        """Return whether the sandbox is this Pod's. The runtime knows a static Pod by its hash."""
        return primary.pod_uid in ("", self.uid, self.annotations.config_hash)


class _PodObject(msgspec.Struct):
    metadata: Pod


def read_pod(raw: bytes | msgspec.Raw) -> Pod:
    return msgspec.json.decode(raw, type=_PodObject).metadata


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
