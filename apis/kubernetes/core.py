"""The fields of core/v1 Pods, Services, Namespaces and Nodes that this project reads."""

from __future__ import annotations

from typing import Final

import msgspec

from apis.kubernetes.meta import ObjectMeta

LOGGING_ANNOTATION: Final = "networkpolicy.antrea.io/enable-logging"
ANNOUNCED: Final = "antrea.io/AddressesAnnounced"  # a Pod condition; see apis.announcements


class ContainerPort(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    """One entry of ``spec.containers[].ports``; only named ones take part in policies."""

    container_port: int = 0
    name: str = ""
    protocol: str = "TCP"
    host_port: int = 0


class Container(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    ports: tuple[ContainerPort, ...] | None = None
    restart_policy: str = ""  # "Always" makes a sidecar of an init container


class PodSpec(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    node_name: str = ""
    host_network: bool = False
    service_account_name: str = ""
    containers: tuple[Container, ...] | None = None
    init_containers: tuple[Container, ...] | None = None

    def declared_ports(self) -> list[ContainerPort]:
        """The ports of all long-running containers. Sidecars come last, as in Kubernetes' name lookup."""
        ports: list[ContainerPort] = []
        for container in self.containers or ():
            if container.ports:
                ports += container.ports
        for container in self.init_containers or ():
            if container.ports and container.restart_policy == "Always":
                ports += container.ports
        return ports


class PodIP(msgspec.Struct, gc=False, omit_defaults=True):
    ip: str = ""


class PodCondition(msgspec.Struct, gc=False, omit_defaults=True):
    type: str = ""
    message: str | None = None


class PodStatus(msgspec.Struct, gc=False, omit_defaults=True):
    phase: str = ""
    pod_ips: tuple[PodIP, ...] | None = msgspec.field(default=None, name="podIPs")
    conditions: tuple[PodCondition, ...] | None = None  # only the announcement of addresses is kept

    def __post_init__(self) -> None:
        if self.conditions is not None:
            self.conditions = tuple([each for each in self.conditions if each.type == ANNOUNCED]) or None

    @property
    def has_ended(self) -> bool:
        return self.phase in ("Succeeded", "Failed")


class Pod(msgspec.Struct, gc=False, omit_defaults=True):
    metadata: ObjectMeta = msgspec.field(default_factory=ObjectMeta)
    spec: PodSpec = msgspec.field(default_factory=PodSpec)
    status: PodStatus = msgspec.field(default_factory=PodStatus)


class ServiceSpec(msgspec.Struct, gc=False, omit_defaults=True):
    selector: dict[str, str] | None = None


class Service(msgspec.Struct, gc=False, omit_defaults=True):
    """The fields of a Service that a group's serviceReference needs."""

    metadata: ObjectMeta = msgspec.field(default_factory=ObjectMeta)
    spec: ServiceSpec = msgspec.field(default_factory=ServiceSpec)


class NamespaceAnnotations(msgspec.Struct, gc=False, omit_defaults=True):
    """The Namespace annotation that enables policy logging. Other annotations are not decoded."""

    enable_logging: str | None = msgspec.field(default=None, name=LOGGING_ANNOTATION)


class NamespaceMeta(ObjectMeta):
    annotations: NamespaceAnnotations | None = None


class Namespace(msgspec.Struct, gc=False, omit_defaults=True):
    metadata: NamespaceMeta = msgspec.field(default_factory=NamespaceMeta)


class NodeMeta(ObjectMeta):
    annotations: dict[str, str] | None = None


class NodeSpec(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    pod_cidr: str = msgspec.field(default="", name="podCIDR")
    pod_cidrs: tuple[str, ...] | None = msgspec.field(default=None, name="podCIDRs")


class NodeAddress(msgspec.Struct, gc=False, omit_defaults=True):
    type: str = ""
    address: str = ""


class NodeStatus(msgspec.Struct, gc=False, omit_defaults=True):
    addresses: tuple[NodeAddress, ...] | None = None


class Node(msgspec.Struct, gc=False, omit_defaults=True):
    metadata: NodeMeta = msgspec.field(default_factory=NodeMeta)
    spec: NodeSpec = msgspec.field(default_factory=NodeSpec)
    status: NodeStatus = msgspec.field(default_factory=NodeStatus)
