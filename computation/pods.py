"""Extract a Pod's encoded group members, node and labels.

A Pod is eligible for address groups once it has IPs, and for applied-to groups once it has a node. A
hostNetwork or terminated Pod is in neither (Antrea v2.7). Readiness and pending deletion do not matter.
"""

from __future__ import annotations

from collections.abc import Mapping
from socket import AF_INET, AF_INET6, inet_pton
from sys import intern
from typing import Final

import msgspec

from apis.addresses import V4_MAPPED
from apis.controlplane.v1beta2_pb2 import AddressGroup
from apis.controlplane.wire import ip_field, pod_heads, port_field
from apis.kubernetes.core import Pod
from apis.naming import SERVICE_ACCOUNT_LABEL
from computation.errors import MalformedObject
from computation.namespaces import LabelSet

ENDED: Final = frozenset({"Succeeded", "Failed"})

_encode_sorted = msgspec.json.Encoder(order="sorted").encode
_IPV4_FIELD: Final = ip_field(V4_MAPPED + bytes(4))[:-4]


class Endpoint(msgspec.Struct, eq=False):
    """An immutable version of a Pod: its node, and its encoded members for address groups and applied-to
    groups (None if it is not eligible).
    """

    label_set: LabelSet
    address: bytes | None
    target: bytes | None
    node: str

    def same_as(self, other: Endpoint) -> bool:
        """Return whether both endpoints have the same name, IPs, ports and node, ignoring labels."""
        return self.address == other.address and self.target == other.target and self.node == other.node


def labels_key(pod: Pod) -> bytes:
    """Return the key of the Pod's label set, made of its labels and its ServiceAccount."""
    return _encode_sorted(pod.metadata.labels or None) + pod.spec.service_account_name.encode()


def pod_labels(pod: Pod) -> Mapping[str, str]:
    """The labels that selectors see: the pod's own and its service account as one more."""
    labels = pod.metadata.labels or {}
    account = pod.spec.service_account_name
    return {**labels, SERVICE_ACCOUNT_LABEL: account} if account else labels


def renamed(member: bytes, name: str) -> bytes:
    """Return an encoded group member with another Pod name."""
    group = AddressGroup.FromString(member)
    group.groupMembers[0].pod.name = name
    return group.SerializeToString()


def members(pod: Pod, namespace_field: bytes) -> tuple[bytes | None, bytes | None, str]:
    """Return the Pod's encoded address group member, encoded applied-to group member and node name.

    A member is None if the Pod is not eligible. Raises MalformedObject for an invalid IP.
    """
    spec, status = pod.spec, pod.status
    if spec.host_network or status.phase in ENDED:
        return None, None, ""
    addresses = ports = b""
    for port in spec.declared_ports():
        if port.name:
            ports += port_field(port.container_port, port.name, port.protocol)
    for pod_ip in status.pod_ips or ():
        text = pod_ip.ip
        try:
            if ":" in text:
                addresses += ip_field(inet_pton(AF_INET6, text))
            else:
                addresses += _IPV4_FIELD + inet_pton(AF_INET, text)
        except (OSError, ValueError):
            meta = pod.metadata
            field = f"status.podIPs[{(status.pod_ips or ()).index(pod_ip)}].ip"
            problem = f"{text!r} is not an IP address"
            raise MalformedObject("Pod", meta.namespace, meta.name, field, problem) from None
    name = pod.metadata.name.encode()
    address, target = pod_heads(len(name), len(namespace_field), len(addresses), len(ports))
    name += namespace_field
    node = intern(spec.node_name)  # one string for all pods of the node
    return (
        address + name + addresses + ports if addresses else None,
        target + name + ports if node else None,
        node,
    )
