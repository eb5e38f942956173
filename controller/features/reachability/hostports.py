"""Find the Pod to which a Node forwards one of its own ports: hostPort and NodePortLocal."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from apis.kubernetes.meta import AnnotatedMeta
from client.resources import PODS
from computation.reachability.ends import Traffic
from controller.features.reachability.places import NotFound, Place
from controller.features.reachability.question import ConnectionEnd, ObjectName
from controller.features.reachability.topology import Topology


class _Port(msgspec.Struct, rename="camel"):
    container_port: int = 0
    host_port: int = 0
    host_ip: str = msgspec.field(default="", name="hostIP")
    protocol: str = "TCP"


class _Container(msgspec.Struct):
    ports: list[_Port] | None = None


class _Spec(msgspec.Struct):
    containers: list[_Container] | None = None


class _Pod(msgspec.Struct):
    metadata: AnnotatedMeta
    spec: _Spec


class _NodePortLocal(msgspec.Struct, rename="camel"):
    pod_port: int
    node_port: int
    protocol: str = "tcp"


async def find(topology: Topology, node: str, address: str, traffic: Traffic) -> tuple[Place, int] | None:
    """Return the Pod and container port to which a Node's port is forwarded, or None. Raises PathUnknown."""
    for pod in await topology.fetch(PODS, _Pod, fieldSelector=f"spec.nodeName={node}"):
        for port in _ports(pod):
            if (port.protocol, port.host_port) == traffic and port.host_ip in ("", "0.0.0.0", "::", address):
                with suppress(NotFound):  # it has ended, or uses the Node's network
                    name = ObjectName(name=pod.metadata.name, namespace=pod.metadata.namespace)
                    return await topology.place(ConnectionEnd(pod=name)), port.container_port
    return None


def _ports(pod: _Pod) -> list[_Port]:
    ports = [port for container in pod.spec.containers or () for port in container.ports or ()]
    with suppress(msgspec.DecodeError):
        annotation = (pod.metadata.annotations or {}).get("nodeportlocal.antrea.io", "[]")
        for each in msgspec.json.decode(annotation, type=list[_NodePortLocal]):
            ports.append(_Port(each.pod_port, each.node_port, protocol=each.protocol.upper()))
    return ports
