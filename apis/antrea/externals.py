"""ExternalEntity of crd.antrea.io/v1alpha2: something outside of the cluster that policies can name."""

from __future__ import annotations

import msgspec

from apis.kubernetes.meta import ObjectMeta


class OwnerReference(msgspec.Struct, gc=False, omit_defaults=True):
    kind: str = ""


class EntityMeta(ObjectMeta):
    owner_references: tuple[OwnerReference, ...] | None = None


class Endpoint(msgspec.Struct, gc=False, omit_defaults=True):
    ip: str = ""


class EntityPort(msgspec.Struct, gc=False, omit_defaults=True):
    protocol: str = ""
    port: int = 0
    name: str = ""


class EntitySpec(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    """An ExternalEntity's spec. ``external_node`` names the node whose agent enforces its policies."""

    endpoints: tuple[Endpoint, ...] | None = None
    ports: tuple[EntityPort, ...] | None = None
    external_node: str = ""


class ExternalEntity(msgspec.Struct, gc=False, omit_defaults=True):
    metadata: EntityMeta = msgspec.field(default_factory=EntityMeta)
    spec: EntitySpec = msgspec.field(default_factory=EntitySpec)

    @property
    def node_key(self) -> str:
        """The node name under which the entity's agent watches policies, or "" if it has no node."""
        node, owners = self.spec.external_node, self.metadata.owner_references
        if node and owners and owners[0].kind == "ExternalNode":
            return f"{self.metadata.namespace}/{node}"
        return node
