"""Serve queries for the members of a Group or ClusterGroup, and for the groups that contain a member."""

from __future__ import annotations

import ipaddress

from apis.addresses import to_bytes
from apis.controlplane import v1beta2
from apis.meta.convert import to_json
from apis.naming import group_key
from apiserver.endpoints import Answer, Endpoint, Functions
from apiserver.errors import bad_request, not_found
from apiserver.parsing.options import integer
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo
from computation.graph import Graph
from computation.native.members import Association, in_slices
from controller.core.api import resources
from controller.core.api.routes import RoutedEndpoint
from controller.core.informers.batch_processor import Ask


def endpoints(graph: Graph, ask: Ask) -> list[Endpoint]:
    async def associations(ctx: Context, namespace: str, name: str) -> Answer:
        return _associated(resources.GROUP_ASSOCIATIONS, await ask(graph.groups.of(namespace, name)))

    async def ip_associations(ctx: Context, namespace: str, name: str) -> Answer:
        try:
            address = ipaddress.ip_address(name)
        except ValueError:
            raise bad_request("not a valid IP address") from None
        found = await ask(graph.groups.of_address(to_bytes(str(address))))
        return _associated(resources.IP_GROUP_ASSOCIATIONS, found)

    return [
        _members(resources.CLUSTER_GROUP_MEMBERS, graph, ask),
        _members(resources.GROUP_MEMBERS, graph, ask),
        RoutedEndpoint(resources.GROUP_ASSOCIATIONS, Functions(get=associations)),
        RoutedEndpoint(resources.IP_GROUP_ASSOCIATIONS, Functions(get=ip_associations)),
    ]


def _members(info: ResourceInfo, graph: Graph, ask: Ask) -> Endpoint:
    async def get(ctx: Context, namespace: str, name: str) -> Answer:
        limit, page = _number(ctx, "limit"), _number(ctx, "page")
        key = group_key(namespace, name)
        found = await ask(graph.groups.members(key))
        if found is None:
            raise not_found(info, name)
        if graph.groups.nested(key):
            raise bad_request(f"the childGroups of {key} have childGroups of their own: it has no members")
        total = len(found.members)
        shown = b"".join(in_slices(found, limit, page))
        members = v1beta2.decode_message("AddressGroup", shown).get("groupMembers", [])
        blocks = [to_json(block.cidr, v1beta2.RULES) for block in found.blocks]
        return {
            "kind": info.kind,
            "apiVersion": info.api_version,
            "metadata": {"name": name, **({"namespace": namespace} if namespace else {})},
            "effectiveMembers": members if total else None,
            "effectiveIPBlocks": blocks or None,
            "totalMembers": total,
            "totalPages": -(-total // (limit or total)) if total else 0,
            "currentPage": (page if limit else 1) if total else 0,
        }

    return RoutedEndpoint(info, Functions(get=get))


def _number(ctx: Context, key: str) -> int:
    value = integer(ctx.query, key)
    if value < 0:
        what = "limit" if key == "limit" else "number"
        raise bad_request(f"received invalid page {what} {value} for pagination")
    return value


def _associated(info: ResourceInfo, found: list[Association]) -> Object:
    groups = []
    for key, uid in found:
        namespace, _, name = key.rpartition("/")
        groups.append({**({"namespace": namespace} if namespace else {}), "name": name, "uid": uid})
    head = {"kind": info.kind, "apiVersion": info.api_version, "metadata": {}}
    return {**head, "associatedGroups": groups}
