"""Publish the transport interface's addresses if they differ from the Node IPs (Antrea v2.7)."""

from __future__ import annotations

from collections.abc import Sequence

from agent.core.nodes.objects import TRANSPORT_ANNOTATION, NodeFacts
from agent.net.model import IPAddress
from client.resources import NODES
from client.rest import RestClient


class TransportAnnotation:
    """Maintains this Node's ``node.antrea.io/transport-addresses`` annotation. Empty ``addresses`` means that
    peers use the Node IPs.
    """

    def __init__(self, client: RestClient, addresses: Sequence[IPAddress]) -> None:
        self._client = client
        self._addresses = tuple(addresses)

    async def reconcile(self, node: NodeFacts) -> None:
        """Patch the annotation if it is out of date in ``node``. Raises ApiError and ConnectionFailed."""
        if node.transport_ips == (self._addresses or node.node_ips):
            return
        value = ",".join(map(str, self._addresses)) or None  # None removes the key
        await self._client.patch(
            NODES.path(node.name, subresource="status"),
            {"metadata": {"annotations": {TRANSPORT_ANNOTATION: value}}},
        )
