"""Read the ports and addresses of a Service, which the policy computation does not keep."""

from __future__ import annotations

import msgspec

from apis.kubernetes.core import Service as Selecting
from apis.kubernetes.services import Service
from computation.reachability.services import Route, Routing
from runtime.manifestfiles import Document


def routing_of(document: Document) -> Routing:
    """Return where a Service leads. Raises msgspec.ValidationError."""
    service = msgspec.convert(document, Service)
    selector = msgspec.convert(document, Selecting).spec.selector
    written = (document.get("spec") or {}).get("ports") or ()
    routes = tuple(
        Route(each.protocol, each.port, msgspec.convert(port.get("targetPort") or each.port, int | str))
        for each, port in zip(service.spec.ports or (), written, strict=True)
    )
    external = service.spec.type == "ExternalName"
    return Routing(
        service.key, {} if external else selector or {}, routes, tuple(service.cluster_ips), service.spec.type
    )
