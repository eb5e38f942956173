"""Resolve the nodes that a SupportBundleCollection selects, once at its start."""

from __future__ import annotations

import msgspec

from apis.antrea.supportbundles import BundleNodes, CollectionSpec
from apis.kubernetes.meta import ListMeta
from apis.labels import from_label_selector
from client.resources import EXTERNAL_NODES, NODES
from client.rest import RestClient

PAGE = 100  # a Node lists its images and takes 20 kB


class _Named(msgspec.Struct):
    name: str


class _Node(msgspec.Struct):
    metadata: _Named


class _Page(msgspec.Struct):
    metadata: ListMeta = msgspec.field(default_factory=ListMeta)
    items: list[_Node] | None = None


_decode = msgspec.json.Decoder(_Page).decode


async def span_of(client: RestClient, spec: CollectionSpec) -> frozenset[str]:
    """Return the selected Nodes by name, and ExternalNodes as namespace/name.

    Raises ApiError, ConnectionFailed, SelectorError.
    """
    asked = set()
    if spec.nodes is not None:
        asked |= await _selected(client, NODES.path(), spec.nodes)
    if spec.external_nodes is not None:
        namespace = spec.external_nodes.namespace
        names = await _selected(client, EXTERNAL_NODES.path(namespace=namespace), spec.external_nodes)
        asked |= {f"{namespace}/{name}" for name in names}
    return frozenset(asked)


async def _selected(client: RestClient, path: str, nodes: BundleNodes) -> set[str]:
    """Return the nodes selected by name or label. Unknown names are ignored (Antrea v2.7)."""
    found: set[str] = set()
    selector = from_label_selector(nodes.node_selector, "nodeSelector")
    if nodes.node_names:
        found = set(nodes.node_names) & await _names(client, path, "")
    if selector is not None or not nodes.node_names:
        found |= await _names(client, path, str(selector or ""))
    return found


async def _names(client: RestClient, path: str, selector: str) -> set[str]:
    found: set[str] = set()
    query: dict[str, str | int] = {"limit": PAGE, **({"labelSelector": selector} if selector else {})}
    while True:
        page = _decode(await client.get(path, query))
        found |= {node.metadata.name for node in page.items or ()}
        if not page.metadata.continue_:
            return found
        query["continue"] = page.metadata.continue_
