"""Serve the computed policies and groups that agents watch, and accept agents' status reports."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import msgspec
from aiohttp import web

from apis.controlplane.reports import PolicyReport
from apiserver.endpoints import Answer, Endpoint, StoreEndpoint
from apiserver.errors import bad_request, method_not_allowed, not_found
from apiserver.parsing.bodylimits import read_bytes
from apiserver.request import Context
from apiserver.resources import Object
from apiserver.stores import Stores
from controller.core.api import resources
from controller.core.status.realization import Realization

# The stores of the multiplexed watch, in the order in which a new agent must receive them.
AGENT_STORES = (
    resources.ADDRESS_GROUPS,
    resources.APPLIED_TO_GROUPS,
    resources.NETWORK_POLICIES,
    resources.EGRESS_GROUPS,
)
SUCCESS: Object = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}

_decode_reports: Final = msgspec.json.Decoder(tuple[PolicyReport, ...]).decode

Collected = Callable[[str, Iterable[Mapping[str, Any]]], None]
"""Receives the per-node results of a SupportBundleCollection."""


def endpoints(
    stores: Stores, realization: Realization, on_watch: Callable[[Context, str], None] | None = None
) -> list[Endpoint]:
    """Build the endpoints. ``on_watch`` receives each watch of policies, and its Node."""
    policies = StoreEndpoint(resources.NETWORK_POLICIES, stores)
    policies.on_watch = on_watch

    async def status(ctx: Context, namespace: str, name: str, body: Object | None) -> Answer:
        if ctx.http.method == "GET":
            await ctx.server.node_access.check_read(ctx.user, ctx.info, "")
            stored = stores.get(resources.NETWORK_POLICIES.store, ("", name))
            if stored is None:
                raise not_found(resources.NETWORK_POLICIES, name)
            return _realization_status(realization, name, stored.record.span or frozenset())
        report = _matching(name, body, "NetworkPolicyStatus")
        for node in {entry.get("nodeName") or "" for entry in report.get("nodes") or ()}:
            await ctx.server.node_access.check_acts_for(ctx.user, node)
        stored = stores.get(resources.NETWORK_POLICIES.store, ("", name))
        if not ctx.dry_run and stored is not None:
            realization.report(name, report.get("nodes") or [])
        return SUCCESS

    policies.subresources["status"] = status
    return [
        StoreEndpoint(resources.ADDRESS_GROUPS, stores),
        StoreEndpoint(resources.APPLIED_TO_GROUPS, stores),
        policies,
        StoreEndpoint(resources.EGRESS_GROUPS, stores),
        collections(stores),
    ]


class AgentReports:
    """Accepts a Node's batched policy status reports (`apis.controlplane.reports`)."""

    def __init__(self, stores: Stores, realization: Realization) -> None:
        self._stores = stores
        self._realization = realization

    async def serve(self, ctx: Context) -> web.StreamResponse:
        if ctx.http.method != "POST":
            raise method_not_allowed()
        node = ctx.query.get("nodeName", "")
        if not node:
            raise bad_request("the parameter nodeName is missing: it names the node that reports")
        await ctx.server.node_access.check_acts_for(ctx.user, node)
        try:
            reports = _decode_reports(await read_bytes(ctx.http))
        except msgspec.MsgspecError as error:
            raise bad_request(f"the body is not a list of policy reports: {error}") from error
        for policy, generation, failure in map(msgspec.structs.astuple, reports):
            if self._stores.get(resources.NETWORK_POLICIES.store, ("", policy)) is not None:
                self._realization.note(policy, node, generation, bool(failure), failure)
        return web.Response(status=204)


def collections(stores: Stores, told: Collected = lambda name, nodes: None) -> Endpoint:
    """Build the SupportBundleCollection endpoint. It is served, but empty, when the feature is disabled."""
    bundles = StoreEndpoint(resources.SUPPORT_BUNDLE_COLLECTIONS, stores)

    async def status(ctx: Context, namespace: str, name: str, body: Object | None) -> Answer:
        report = _matching(name, body, "SupportBundleCollectionStatus")
        for node in set(map(reporting_node, report.get("nodes") or ())):
            await ctx.server.node_access.check_acts_for(ctx.user, node)
        if not ctx.dry_run:
            told(name, report.get("nodes") or [])
        return SUCCESS

    bundles.subresources["status"] = status
    return bundles


def reporting_node(entry: Mapping[str, Any]) -> str:
    """Return a status entry's node: a Node's name, or an ExternalNode's namespace/name."""
    namespace, name = entry.get("nodeNamespace"), entry.get("nodeName") or ""
    return f"{namespace}/{name}" if namespace else name


def _realization_status(realization: Realization, name: str, span: frozenset[str]) -> Object:
    """Return a policy's realization status per Node. A Node that has not reported has no generation."""
    reports = realization.of(name)
    nodes: list[Object] = []
    for node in sorted(span):
        entry: Object = {"nodeName": node}
        report = reports.get(node)
        if report is not None and report.generation:
            entry["generation"] = report.generation
        entry["realizationFailure"] = report is not None and report.failed
        if report is not None and report.message:
            entry["message"] = report.message
        nodes.append(entry)
    document = {"kind": "NetworkPolicyStatus", "apiVersion": resources.NETWORK_POLICIES.api_version}
    return {**document, "metadata": {"name": name}, **({"nodes": nodes} if nodes else {})}


def _matching(name: str, body: Object | None, kind: str) -> dict[str, Any]:
    if body is None or body["metadata"].get("name", "") != name:
        raise bad_request(f"name in URL does not match name in {kind} object")
    return body
