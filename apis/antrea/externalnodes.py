"""ExternalNode of crd.antrea.io/v1alpha1: a machine outside of the cluster whose agent enforces policies."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from typing import Any, Final

import msgspec

from apis.addresses import AddressError, IPAddress, from_bytes, to_bytes
from apis.kubernetes.meta import Condition, ObjectMeta

API_VERSION: Final = "crd.antrea.io/v1alpha1"
VALID: Final = "Valid"  # the controller's condition
INTERFACE_READY: Final = "InterfaceReady"  # the agent's


class Interface(msgspec.Struct, frozen=True):
    name: str = ""
    ips: tuple[str, ...] | None = None

    @property
    def addresses(self) -> tuple[IPAddress, ...]:
        """The distinct valid IP addresses."""
        found: dict[IPAddress, None] = {}
        for text in self.ips or ():
            with suppress(AddressError):
                found[from_bytes(to_bytes(text))] = None
        return tuple(found)


class Spec(msgspec.Struct):
    interfaces: tuple[Interface, ...] | None = None


class Status(msgspec.Struct):
    conditions: tuple[Condition, ...] | None = None


class ExternalNode(msgspec.Struct):
    metadata: ObjectMeta = msgspec.field(default_factory=ObjectMeta)
    spec: Spec = msgspec.field(default_factory=Spec)
    status: Status = msgspec.field(default_factory=Status)

    @property
    def interface(self) -> Interface:
        """The node's interface. The schema allows exactly one."""
        return self.spec.interfaces[0] if self.spec.interfaces else Interface()

    @property
    def entity_name(self) -> str:
        """The name of the ExternalEntity that represents the interface (Antrea v2.7)."""
        if not self.interface.name:
            return self.metadata.name
        digest = hashlib.sha1(self.interface.name.encode(), usedforsecurity=False).hexdigest()
        return f"{self.metadata.name}-{digest[:5]}"

    def status_patch(self, wanted: Condition, now: str) -> dict[str, Any] | None:
        """Return a merge patch that sets one condition, or None if it is already set. The patch includes the
        resourceVersion, because the controller and the agent write the same list.
        """
        conditions = {each.type: each for each in self.status.conditions or ()}
        before = conditions.get(wanted.type)
        since = before.last_transition_time if before and before.status == wanted.status else now
        conditions[wanted.type] = msgspec.structs.replace(wanted, last_transition_time=since)
        if conditions[wanted.type] == before:
            return None
        return {
            "metadata": {"resourceVersion": self.metadata.resource_version},
            "status": {"conditions": msgspec.to_builtins(list(conditions.values()))},
        }


def entity_of(node: ExternalNode) -> dict[str, Any]:
    """Return the ExternalEntity that represents a node in policies."""
    meta, interface = node.metadata, node.interface
    owner = {"apiVersion": API_VERSION, "kind": "ExternalNode", "name": meta.name}
    named = {"name": interface.name} if interface.name else {}
    return {
        "apiVersion": "crd.antrea.io/v1alpha2",
        "kind": "ExternalEntity",
        "metadata": {
            "name": node.entity_name,
            "labels": meta.labels or {},
            "ownerReferences": [{**owner, "uid": meta.uid}],
        },
        "spec": {
            "endpoints": [{"ip": str(address), **named} for address in interface.addresses],
            "externalNode": meta.name,
        },
    }
