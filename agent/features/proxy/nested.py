"""Resolve the nested endpoint of a multi-cluster Service.

The endpoints of ``antrea-mc-NAME`` may include the ClusterIP of this cluster's own Service ``NAME``. A
connection is translated only once, so that endpoint is replaced with the endpoints of ``NAME``.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from agent.core.services.objects import Service
from agent.core.services.slices import Slice
from agent.features.proxy.endpoints import NodeTopology, chosen
from agent.features.proxy.model import Endpoint, Frontend, FrontendType
from apis.multicluster.names import DERIVED_PREFIX, derived_name


def imported_key(key: str) -> str:
    """Return the namespace/name of the Service that imports this one."""
    namespace, _, name = key.partition("/")
    return f"{namespace}/{derived_name(name)}"


def find_exported(imported: Service, services: Mapping[str, Service]) -> Service | None:
    """Return the local Service that ``imported`` is derived from, if there is one."""
    if not imported.name.startswith(DERIVED_PREFIX):
        return None
    if len(imported.name) < 63:  # otherwise it may be shortened
        return services.get(f"{imported.namespace}/{imported.name.removeprefix(DERIVED_PREFIX)}")
    candidates = (each for each in services.values() if each.namespace == imported.namespace)
    return next((each for each in candidates if derived_name(each.name) == imported.name), None)


def resolve(
    endpoints: tuple[Endpoint, ...],
    protocol: str,
    exported: Service,
    slices: Collection[Slice],
    place: NodeTopology,
) -> tuple[Endpoint, ...]:
    """Replace the ClusterIP of ``exported`` with the endpoints in its ``slices``."""
    resolved = [each for each in endpoints if each.ip not in exported.cluster_ips]
    for nested in (each for each in endpoints if each.ip in exported.cluster_ips):
        frontend = Frontend(FrontendType.CLUSTER_IP, nested.ip, nested.port, exported.internal_local)
        for port in exported.ports:
            if (port.protocol, port.port) == (protocol, nested.port):
                cluster, local = chosen(port, nested.ip.version, [frontend], slices, place)
                resolved += cluster or local or ()
    return tuple(dict.fromkeys(resolved))
