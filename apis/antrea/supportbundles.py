"""SupportBundleCollection of crd.antrea.io/v1alpha1: agents upload their state and logs to a file server.

Absent ``nodes`` selects no Node, and an empty ``nodes`` selects all.
"""

from __future__ import annotations

import msgspec

from apis.kubernetes.meta import Condition, TimestampedMeta
from apis.labels import LabelSelector


class BundleNodes(msgspec.Struct, rename="camel", omit_defaults=True):
    """Selects Nodes by name or by labels. With neither, it selects all."""

    node_names: tuple[str, ...] | None = None
    node_selector: LabelSelector | None = None


class BundleExternalNodes(BundleNodes):
    namespace: str = ""


class BundleFileServer(msgspec.Struct, rename="camel", omit_defaults=True):
    """The upload target. ``host_public_key`` is in SSH wire format, encoded as base64."""

    url: str = ""
    host_public_key: str = ""


class SecretReference(msgspec.Struct, omit_defaults=True):
    name: str = ""
    namespace: str = ""


class BundleServerAuthConfiguration(msgspec.Struct, rename="camel", omit_defaults=True):
    """How to authenticate to the file server. ``auth_type`` is APIKey, BearerToken or BasicAuthentication."""

    auth_type: str = ""
    auth_secret: SecretReference | None = None


class CollectionSpec(msgspec.Struct, rename="camel", omit_defaults=True):
    """A collection's spec. ``since_time`` is the maximum age of log files, as a Go duration."""

    nodes: BundleNodes | None = None
    external_nodes: BundleExternalNodes | None = None
    expiration_minutes: int = 60
    since_time: str = ""
    file_server: BundleFileServer = msgspec.field(default_factory=BundleFileServer)
    authentication: BundleServerAuthConfiguration = msgspec.field(
        default_factory=BundleServerAuthConfiguration
    )


class CollectionStatus(msgspec.Struct, rename="camel"):
    collected_nodes: int = 0
    desired_nodes: int = 0
    conditions: tuple[Condition, ...] | None = None


class SupportBundleCollection(msgspec.Struct, omit_defaults=True):
    metadata: TimestampedMeta = msgspec.field(default_factory=TimestampedMeta)
    spec: CollectionSpec = msgspec.field(default_factory=CollectionSpec)
    status: CollectionStatus | None = None

    def holds(self, condition: str) -> bool:
        """Whether the condition is true: Started, BundleCollected, CollectionFailure, Completed."""
        conditions = (self.status.conditions if self.status else None) or ()
        return any(each.type == condition and each.status == "True" for each in conditions)
