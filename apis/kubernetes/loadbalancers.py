"""The fields of a LoadBalancer Service that concern its external IP."""

from __future__ import annotations

from typing import Final

import msgspec

from apis.kubernetes.meta import TimestampedMeta

POOL_ANNOTATION: Final = "service.antrea.io/external-ip-pool"
SHARING_ANNOTATION: Final = "service.antrea.io/allow-shared-load-balancer-ip"

_TRUE: Final = frozenset(("1", "t", "T", "true", "TRUE", "True"))


class Annotations(msgspec.Struct, gc=False, omit_defaults=True):
    pool: str | None = msgspec.field(default=None, name=POOL_ANNOTATION)
    sharing: str | None = msgspec.field(default=None, name=SHARING_ANNOTATION)


class Metadata(TimestampedMeta):
    annotations: Annotations | None = None


class Spec(msgspec.Struct, gc=False, omit_defaults=True):
    type: str = "ClusterIP"
    load_balancer_ip: str = msgspec.field(default="", name="loadBalancerIP")


class Ingress(msgspec.Struct, gc=False, omit_defaults=True):
    ip: str = ""
    hostname: str = ""


class LoadBalancerStatus(msgspec.Struct, gc=False, omit_defaults=True):
    ingress: tuple[Ingress, ...] | None = None


class Status(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    load_balancer: LoadBalancerStatus = msgspec.field(default_factory=LoadBalancerStatus)


class LoadBalancer(msgspec.Struct, gc=False, omit_defaults=True):
    """A Service of any type; check its type to see whether it is a LoadBalancer."""

    metadata: Metadata = msgspec.field(default_factory=Metadata)
    spec: Spec = msgspec.field(default_factory=Spec)
    status: Status = msgspec.field(default_factory=Status)

    @property
    def pool(self) -> str:
        """The ExternalIPPool that provides the Service's IP, or "" if Antrea does not manage it."""
        annotations = self.metadata.annotations
        return (annotations.pool or "") if annotations and self.spec.type == "LoadBalancer" else ""

    @property
    def sharing(self) -> bool:
        """Whether the Service may share its IP with other Services."""
        annotations = self.metadata.annotations
        return annotations is not None and annotations.sharing in _TRUE

    @property
    def addresses(self) -> tuple[str, ...]:
        """The ingress IPs in the Service's status. An entry with only a host name gives ""."""
        return tuple(each.ip for each in self.status.load_balancer.ingress or ())
