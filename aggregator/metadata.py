"""Add Kubernetes metadata to records: the remote Pod, labels and UIDs."""

from __future__ import annotations

import time
import uuid
from collections import deque
from datetime import datetime

import msgspec

from apis.flow.record import Flow, FlowType
from apis.kubernetes.meta import IdentityMeta
from client.errors import ApiError
from client.informer import Informer
from client.resources import CONFIG_MAPS, NAMESPACES
from client.rest import RestClient

REMEMBERED_SECONDS = 300.0  # a pod's last records come after its end
_INTER_NODE, _TO_EXTERNAL = FlowType.INTER_NODE.value, FlowType.TO_EXTERNAL.value


class Pod(msgspec.Struct, frozen=True, gc=False):
    namespace: str
    name: str
    uid: str
    node: str
    labels: str  # JSON
    created: float
    addresses: tuple[str, ...]


class _Meta(IdentityMeta):
    labels: dict[str, str] | None = None
    creation_timestamp: datetime | None = None


class _Spec(msgspec.Struct, rename="camel"):
    node_name: str = ""
    host_network: bool = False


class _Status(msgspec.Struct, rename={"addresses": "podIPs"}):
    phase: str = ""
    addresses: list[dict[str, str]] | None = None


class _Object(msgspec.Struct):
    metadata: _Meta
    spec: _Spec = msgspec.field(default_factory=_Spec)
    status: _Status = msgspec.field(default_factory=_Status)


_decode = msgspec.json.Decoder(_Object).decode


def _pod(raw: bytes | msgspec.Raw) -> Pod | None:
    pod = _decode(raw)
    if pod.spec.host_network or not pod.status.addresses or pod.status.phase in ("Succeeded", "Failed"):
        return None
    meta = pod.metadata
    labels = msgspec.json.encode(meta.labels or {}, order="sorted").decode()
    created = meta.creation_timestamp.timestamp() if meta.creation_timestamp else 0.0
    addresses = tuple(each.get("ip", "") for each in pod.status.addresses)
    return Pod(meta.namespace, meta.name, meta.uid, pod.spec.node_name, labels, created, addresses)


def _uid(raw: bytes | msgspec.Raw) -> str:
    return _decode(raw).metadata.uid


async def cluster_uuid(kube: RestClient) -> str:
    """Return the UUID in antrea-cluster-identity, or else the UID of kube-system."""
    try:
        identity = await kube.request("GET", CONFIG_MAPS.path("antrea-cluster-identity", "kube-system"))
        return str(uuid.UUID(identity.json()["data"]["uuid"]))
    except (ApiError, KeyError, ValueError) as error:
        if isinstance(error, ApiError) and error.status != 404:
            raise
    return _uid(await kube.get(NAMESPACES.path("kube-system")))


class Metadata:
    def __init__(self, cluster: str) -> None:
        self.cluster = cluster
        self.with_labels = self.with_uids = False
        self.pods = Informer("Pod", _pod)
        self.nodes = Informer("Node", _uid)
        self.services = Informer("Service", _uid)
        self.pods.on_object(self._changed)
        self._holders: dict[str, list[Pod]] = {}  # by address, the newest first
        self._gone: deque[tuple[float, Pod]] = deque()

    def _changed(self, key: str, before: Pod | None, now: Pod | None) -> None:
        if before and now and (before.uid, before.addresses) == (now.uid, now.addresses):
            self._remove(before)
        elif before:
            self._gone.append((time.monotonic(), before))
        if now:
            for address in now.addresses:
                self._holders.setdefault(address, []).insert(0, now)
                self._holders[address].sort(key=lambda pod: -pod.created)

    def expire(self, now: float) -> None:
        while self._gone and self._gone[0][0] < now - REMEMBERED_SECONDS:
            self._remove(self._gone.popleft()[1])

    def _remove(self, pod: Pod) -> None:
        for address in pod.addresses:
            self._holders[address].remove(pod)
            if not self._holders[address]:
                del self._holders[address]

    def _find(self, address: str, namespace: str, name: str, start: int) -> Pod | None:
        """Find a record's Pod. The time only chooses among Pods that had the same IP, as clocks may
        be wrong.
        """
        found = None
        for pod in self._holders.get(address, ()):
            if not name or (pod.name == name and pod.namespace == namespace):
                found = pod
                if pod.created <= start:
                    break
        return found

    def enrich(self, flow: Flow) -> None:
        flow.cluster_uuid = self.cluster
        start, always = flow.flow_start_seconds, self.with_labels or self.with_uids
        source = destination = None
        if always if flow.source_pod_name else flow.flow_type == _INTER_NODE:
            source = self._find(flow.source_ip, flow.source_pod_namespace, flow.source_pod_name, start)
        if always if flow.destination_pod_name else flow.flow_type != _TO_EXTERNAL:
            destination = self._find(
                flow.destination_ip, flow.destination_pod_namespace, flow.destination_pod_name, start
            )
        if source:
            flow.source_pod_namespace, flow.source_pod_name = source.namespace, source.name
            flow.source_node_name = flow.source_node_name or source.node
            flow.source_pod_uid = flow.source_pod_uid or source.uid
        if destination:
            flow.destination_pod_namespace, flow.destination_pod_name = (
                destination.namespace,
                destination.name,
            )
            flow.destination_node_name = flow.destination_node_name or destination.node
            flow.destination_pod_uid = flow.destination_pod_uid or destination.uid
        flow.source_pod_labels = source.labels if source and self.with_labels else ""
        flow.destination_pod_labels = destination.labels if destination and self.with_labels else ""
        if self.with_uids:
            nodes, service = self.nodes.objects, flow.destination_service_port_name.partition(":")[0]
            flow.source_node_uid = nodes.get(flow.source_node_name, flow.source_node_uid)
            flow.destination_node_uid = nodes.get(flow.destination_node_name, flow.destination_node_uid)
            flow.egress_node_uid = nodes.get(flow.egress_node_name, flow.egress_node_uid)
            flow.destination_service_uid = self.services.objects.get(service, flow.destination_service_uid)
