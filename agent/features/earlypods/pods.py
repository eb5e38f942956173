"""Decode the local Pods that should have a port, and compare them with the attached interfaces."""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass

import msgspec

from agent.core.cni.chained import is_adopted
from agent.net.model import IPAddress, PodInterface
from apis.kubernetes.core import PodIP
from apis.kubernetes.meta import IdentityMeta


@dataclass(frozen=True, slots=True)
class NetworkedPod:
    namespace: str
    name: str
    uid: str
    runtime_uid: str  # for a static Pod, kubelet's hash of its manifest
    ips: tuple[IPAddress, ...]
    is_running: bool  # it has a running container, and is not being deleted

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    def owns(self, interface: PodInterface) -> bool:
        """Return whether an interface with this Pod's name is its own, and not an earlier Pod's."""
        if is_adopted(interface.container_id) and interface.ips != self.ips:
            return False  # it was matched by addresses that were outdated
        return interface.pod_uid in ("", self.runtime_uid)


class _Annotations(msgspec.Struct):
    # Unlike config.hash, an ordinary Pod cannot have this: kubelet would not run it.
    mirror: str = msgspec.field(name="kubernetes.io/config.mirror", default="")


class _Meta(IdentityMeta):
    annotations: _Annotations | None = None
    deleted: str | None = msgspec.field(name="deletionTimestamp", default=None)


class _Spec(msgspec.Struct, rename="camel"):
    host_network: bool | None = None


class _Container(msgspec.Struct):
    state: dict[str, msgspec.Raw] = {}


class _Status(msgspec.Struct, rename="camel"):
    phase: str = ""
    pod_ips: list[PodIP] | None = msgspec.field(name="podIPs", default=None)
    init_container_statuses: list[_Container] | None = None
    container_statuses: list[_Container] | None = None


class _Pod(msgspec.Struct):
    metadata: _Meta
    spec: _Spec = msgspec.field(default_factory=_Spec)
    status: _Status = msgspec.field(default_factory=_Status)


_decode = msgspec.json.Decoder(_Pod).decode


def read_pod(raw: bytes | msgspec.Raw) -> NetworkedPod | None:
    """Return None for a Pod that uses the host's network, has no address yet, or has ended."""
    pod = _decode(raw)
    meta, status = pod.metadata, pod.status
    if pod.spec.host_network or not status.pod_ips or status.phase in ("Succeeded", "Failed"):
        return None
    ips = sorted((ipaddress.ip_address(each.ip) for each in status.pod_ips), key=lambda ip: ip.version)
    containers = [*(status.init_container_statuses or ()), *(status.container_statuses or ())]
    return NetworkedPod(
        meta.namespace,
        meta.name,
        meta.uid,
        (meta.annotations.mirror if meta.annotations else "") or meta.uid,
        tuple(ips),
        not meta.deleted and any("running" in each.state for each in containers),
    )
