"""List this Node's Pods from the Kubernetes API at startup, to detect stale interfaces."""

from __future__ import annotations

import ipaddress

import msgspec

from agent.net.model import IPAddress
from apis.kubernetes.core import PodStatus
from apis.kubernetes.meta import IdentityMeta, ListMeta
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime import log

logger = log.get(__name__)

_PAGE = 500


class LocalPod(msgspec.Struct, frozen=True):
    namespace: str
    name: str
    uid: str
    ips: tuple[IPAddress, ...] = ()
    config_hash: str = ""  # mirror Pods only; see mirrorpods.py
    ended: bool = False  # its phase is Succeeded or Failed


class _Spec(msgspec.Struct, rename="camel"):
    host_network: bool | None = None


class _Annotations(msgspec.Struct):
    config_hash: str = msgspec.field(name="kubernetes.io/config.hash", default="")


class _Meta(IdentityMeta):
    annotations: _Annotations | None = None


class _Pod(msgspec.Struct):
    metadata: _Meta = msgspec.field(default_factory=_Meta)
    spec: _Spec = msgspec.field(default_factory=_Spec)
    status: PodStatus = msgspec.field(default_factory=PodStatus)


class _List(msgspec.Struct):
    metadata: ListMeta = msgspec.field(default_factory=ListMeta)
    items: list[msgspec.Raw] | None = None


_decode_list = msgspec.json.Decoder(_List).decode
_decode_pod = msgspec.json.Decoder(_Pod).decode


def uid_unless_ended(raw: bytes | msgspec.Raw) -> str | None:
    """Decode a Pod for an ``Informer`` that keeps the UIDs of running Pods."""
    pod = _decode_pod(raw)
    return None if pod.status.has_ended else pod.metadata.uid


async def list_local_pods(client: RestClient, node: str) -> list[LocalPod] | None:
    """Return the Node's Pods, except hostNetwork Pods.

    Returns None if the request fails or cannot be decoded. The caller must then garbage-collect nothing.
    """
    pods: list[LocalPod] = []
    token = ""
    try:
        while True:
            query: dict[str, str | int] = {"fieldSelector": f"spec.nodeName={node}", "limit": _PAGE}
            if token:
                query["continue"] = token
            page = _decode_list(await client.get("/api/v1/pods", query))
            for raw in page.items or ():
                pod = _decode_pod(raw)
                if not pod.spec.host_network:
                    pods.append(_local(pod))
            token = page.metadata.continue_
            if not token:
                return pods
    except (ApiError, ConnectionFailed, msgspec.DecodeError, ValueError) as error:
        logger.warning("The pods of node %s cannot be listed, skipping cleanup: %s", node, error)
        return None


async def find_pod(client: RestClient, namespace: str, name: str) -> LocalPod | None:
    """Return the named Pod, or None. Raises ApiError, ConnectionFailed and msgspec.DecodeError."""
    # The agent's role permits list, but not get.
    found = await client.get(
        f"/api/v1/namespaces/{namespace}/pods", {"fieldSelector": f"metadata.name={name}"}
    )
    return next((_local(_decode_pod(raw)) for raw in _decode_list(found).items or ()), None)


def _local(pod: _Pod) -> LocalPod:
    ips = []
    for entry in pod.status.pod_ips or ():
        try:
            ips.append(ipaddress.ip_address(entry.ip))
        except ValueError:
            continue
    meta = pod.metadata
    config_hash = meta.annotations.config_hash if meta.annotations else ""
    return LocalPod(meta.namespace, meta.name, meta.uid, tuple(ips), config_hash, pod.status.has_ended)
