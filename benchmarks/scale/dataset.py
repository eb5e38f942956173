"""Fill a real kube-apiserver with a large cluster, and replace its Pods at a steady rate.

Each Node has 30 Pods, one of which belongs to a DaemonSet. Each Namespace has ten applications, and each
application has a NetworkPolicy that admits the next one.

Objects are written directly to etcd. That is several times faster than the API, and the load that remains on
kube-apiserver is caused by antrea-py. Pods are copies of a minimal one that kube-apiserver has stored.
"""

from __future__ import annotations

import asyncio
import json
import random
import time
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from itertools import count, islice
from typing import Any

from benchmarks import shapes
from client.resources import AGENT_INFOS, PODS
from client.rest import RestClient

PODS_PER_NODE = 30
NODES_PER_NAMESPACE = 5
APPLICATIONS = 10  # per Namespace
NEW = {"generation": "new"}  # the label of the Pods that start with an announcement
DAEMON = {"app": "proxy"}  # as long as the other applications' names
OPERATIONS = 128  # etcd's limit for a transaction
TICKS = 20  # batches of Pod changes per second

Write = tuple[str, bytes | None]  # a key below /registry, and its value or None to delete it


def node_name(number: int) -> str:
    return f"node-{number:05}"


def address_prefix(number: int) -> str:
    """Return the addresses of a Node's Pod CIDR without their last byte."""
    return f"10.{number >> 8}.{number & 255}."


def _namespace(number: int) -> str:
    return f"team-{number:05}"


class Dataset:
    def __init__(self, kube: RestClient, etcd: RestClient, nodes: int) -> None:
        self.nodes = nodes
        self._kube = kube
        self._etcd = etcd
        self._namespaces = nodes // NODES_PER_NAMESPACE
        self._shapes = shapes.Cluster()
        self._random = random.Random(11)
        self._serials = count()
        self._pods: dict[int, str] = {}  # the key of the Pod in each slot
        self._template = b""
        self._placeholders: tuple[str, ...] = ()
        self.replaced = 0

    @property
    def summary(self) -> str:
        policies = self._namespaces * APPLICATIONS
        return f"{self.nodes:,} Nodes, {len(self._pods):,} Pods, {policies:,} policies"

    @property
    def namespaces(self) -> list[str]:
        return [_namespace(number) for number in range(self._namespaces)]

    async def fill(self) -> None:
        await self._write(self._objects())
        await self._store_template()
        await self._write(map(self._new_pod, range(self.nodes * PODS_PER_NODE)))

    async def churn(self, rate: int) -> None:
        """Delete ``rate`` Pods a second and create as many on other Nodes, until cancelled."""
        began, before = time.monotonic(), self.replaced
        slots = range(self.nodes, len(self._pods))
        while True:
            await asyncio.sleep(1 / TICKS)
            due = int((time.monotonic() - began) * rate) - (self.replaced - before)
            chosen = self._random.sample(slots, min(due, len(slots)))
            await self._write([*((self._pods[slot], None) for slot in chosen), *map(self._new_pod, chosen)])
            self.replaced += len(chosen)

    async def publish_replica(self, port: int, present: bool = True) -> None:
        """Add a replica on loopback to the Service's endpoints, or remove it."""
        labels = {"kubernetes.io/service-name": "antrea"}
        document = {
            "metadata": {"name": f"antrea-{port}", "namespace": "kube-system", "labels": labels},
            "addressType": "IPv4",
            "endpoints": [{"addresses": ["127.0.0.1"]}],
            "ports": [{"port": port}],
        }
        key, value = self._stored("endpointslices", "discovery.k8s.io/v1", "EndpointSlice", document)
        await self._write([(key, value if present else None)])

    def _objects(self) -> Iterator[Write]:
        for number in range(self._namespaces):
            self._shapes.namespace(_namespace(number), {"kubernetes.io/metadata.name": _namespace(number)})
            for app in range(APPLICATIONS):
                peer = {"podSelector": {"matchLabels": {"app": f"app-{(app + 1) % APPLICATIONS}"}}}
                self._shapes.policy(_namespace(number), f"app-{app}", {"app": f"app-{app}"}, peer)
        for document in self._shapes.namespaces:
            yield self._stored("namespaces", "v1", "Namespace", document)
        for document in self._shapes.policies:
            yield self._stored("networkpolicies", "networking.k8s.io/v1", "NetworkPolicy", document)
        infos = f"{AGENT_INFOS.group}/{AGENT_INFOS.plural}"
        for number in range(self.nodes):
            document = {"metadata": {"name": node_name(number)}}
            yield self._stored("minions", "v1", "Node", self._node(number))
            yield self._stored(infos, AGENT_INFOS.api_version, "AntreaAgentInfo", document)

    def _node(self, number: int) -> dict[str, Any]:
        """Return a Node with the usual labels and addresses, which every agent receives."""
        name, cidr = node_name(number), f"{address_prefix(number)}0/24"
        labels = {
            "beta.kubernetes.io/arch": "amd64",
            "beta.kubernetes.io/os": "linux",
            "kubernetes.io/arch": "amd64",
            "kubernetes.io/hostname": name,
            "kubernetes.io/os": "linux",
            "node.kubernetes.io/instance-type": f"standard-{self._random.choice((4, 8, 16))}",
            "topology.kubernetes.io/region": "region-1",
            "topology.kubernetes.io/zone": f"region-1{self._random.choice('abc')}",
        }
        address = {"type": "InternalIP", "address": f"172.20.{number >> 8}.{number & 255}"}
        return {
            "metadata": {"name": name, "labels": labels},
            "spec": {"podCIDR": cidr, "podCIDRs": [cidr]},
            "status": {"addresses": [address], "conditions": [{"type": "Ready", "status": "True"}]},
        }

    def _stored(self, prefix: str, api_version: str, kind: str, document: dict[str, Any]) -> Write:
        metadata = {**document["metadata"], "uid": self._shapes.uid(), "resourceVersion": ""}
        key = "/".join(filter(None, (prefix, metadata.get("namespace"), metadata["name"])))
        typed = {"apiVersion": api_version, "kind": kind, **document, "metadata": metadata}
        return key, json.dumps(typed).encode()

    async def _store_template(self) -> None:
        """Create one Pod through the API, and take its protobuf encoding out of etcd."""
        name, namespace, app, node, address = "pod-0000000", _namespace(0), "app-0", node_name(0), _address(0)
        pod = {
            "metadata": {"name": name, "labels": {"app": app}},
            "spec": {"nodeName": node, "containers": [{"name": "main", "image": "main"}]},
            "status": {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]},
        }
        uid = json.loads(await self._kube.create(PODS.path(namespace=namespace), pod))["metadata"]["uid"]
        await self._kube.update(PODS.path(name, namespace, "status"), pod)
        await self._kube.patch(PODS.path(name, namespace), {"metadata": {"managedFields": [{}]}})
        request = {"key": _key(f"pods/{namespace}/{name}"), "prev_kv": True}
        [stored] = json.loads(await self._etcd.create("/v3/kv/deleterange", request))["prev_kvs"]
        self._template = b64decode(stored["value"])
        self._placeholders = (name, namespace, app, node, address, uid)

    def _new_pod(self, slot: int) -> Write:
        """Fill a slot with a new Pod. Each value is as long as its placeholder, as protobuf requires."""
        serial = next(self._serials)
        name, namespace = f"pod-{serial:07}", _namespace(slot // APPLICATIONS % self._namespaces)
        app, node = f"app-{slot % APPLICATIONS}", self._random.randrange(self.nodes)
        if slot < self.nodes:
            namespace, app, node = _namespace(0), DAEMON["app"], slot
        values = (name, namespace, app, node_name(node), _address(serial), self._shapes.uid())
        pod = self._template
        for placeholder, value in zip(self._placeholders, values, strict=True):
            pod = pod.replace(placeholder.encode(), value.encode())
        self._pods[slot] = f"pods/{namespace}/{name}"
        return self._pods[slot], pod

    async def _write(self, writes: Iterable[Write]) -> None:
        operations = (
            {"request_delete_range": {"key": _key(key)}}
            if value is None
            else {"request_put": {"key": _key(key), "value": b64encode(value).decode()}}
            for key, value in writes
        )
        while batch := list(islice(operations, OPERATIONS)):
            await self._etcd.create("/v3/kv/txn", {"success": batch})


def _key(name: str) -> str:
    return b64encode(f"/registry/{name}".encode()).decode()


def _address(serial: int) -> str:
    return "10." + ".".join(str(100 + (serial >> shift & 127)) for shift in (14, 7, 0))
