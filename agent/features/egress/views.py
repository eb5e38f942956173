"""Local API handlers that show gossip members and Service external IPs to antctl (Antrea v2.7)."""

from __future__ import annotations

from typing import Any

from agent.core.api.handlers import Handler, HandlerError, Query
from agent.features.egress.pools import Memberlist, Nodes
from agent.features.egress.services import ServiceController


def memberlist(nodes: Nodes, members: Memberlist) -> Handler:
    """Return a handler that lists every Node's liveness, including non-members such as Windows Nodes."""

    async def answer(query: Query) -> Any:
        return [
            {
                "nodeName": name,
                "ip": str(node.node_ips[0]) if node.node_ips else "",
                "status": "Alive" if name in members.alive else "Dead",
            }
            for name, node in sorted((nodes.known or {}).items())
        ]

    return answer


def service_external_ips(controller: ServiceController) -> Handler:
    """Return a handler that lists LoadBalancer Services, including those without an ExternalIPPool."""

    async def answer(query: Query) -> Any:
        name, namespace = query.get("name", ""), query.get("namespace", "")
        found = [
            _document(
                serviceName=service.name,
                namespace=service.namespace,
                externalIP=service.ip,
                externalIPPool=service.pool,
                assignedNode=controller.owners.get(key, ""),
            )
            for key, service in sorted(controller.services.objects.items())
            if name in ("", service.name) and namespace in ("", service.namespace)
        ]
        if name and not found:
            where = f"{namespace}/{name}" if namespace else name
            raise HandlerError(404, f"the Service {where} is not there, or not of type LoadBalancer")
        return found or None  # upstream's empty list is a null

    return answer


def _document(**fields: str) -> dict[str, str]:
    return {name: value for name, value in fields.items() if value}
