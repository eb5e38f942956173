"""Publish the transport interface's addresses if they differ from the Node IPs (Antrea v2.7)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from agent.core.nodes.objects import TRANSPORT_ANNOTATION, NodeFacts
from agent.net.model import IPAddress
from client.resources import NODES
from client.rest import RestClient


async def annotate_node(client: RestClient, node: str, annotations: Mapping[str, str | None]) -> None:
    """Set a Node's annotations; None removes one. An agent may patch only the status subresource."""
    await client.patch(NODES.path(node, subresource="status"), {"metadata": {"annotations": annotations}})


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
        value = ",".join(map(str, self._addresses)) or None
        await annotate_node(self._client, node.name, {TRANSPORT_ANNOTATION: value})
