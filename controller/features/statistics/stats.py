"""Serve stats.antrea.io: the policy traffic counters and Node latencies that agents report.

The data is kept in memory (controller.features.statistics.counters).
"""

from __future__ import annotations

from collections.abc import Iterable

from apis.controlplane.summaries import TOTALS
from apiserver.endpoints import Answer, Endpoint, FunctionEndpoint, Functions
from apiserver.errors import bad_request, not_found
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo
from controller.core.api import resources
from controller.core.api.routes import RoutedEndpoint
from controller.core.api.written import written
from controller.features.statistics.counters import PolicyStatistics, Statistics
from controller.features.statistics.latency import Latest
from controller.features.statistics.multicast import MulticastGroups
from runtime.clock import now_text


def endpoints(statistics: Statistics) -> list[Endpoint]:
    async def summary(ctx: Context, namespace: str, body: Object) -> Answer:
        statistics.kubernetes.check()
        metadata = body.get("metadata") or {}
        beginning = (metadata.get("annotations") or {}).get(TOTALS, "")
        await ctx.server.node_access.check_acts_for(ctx.user, metadata.get("name") or "")
        if "/" in beginning:  # it would be read as part of an ExternalNode's name
            raise bad_request(f'the annotation {TOTALS} must not contain "/"')
        if not ctx.dry_run:
            if not beginning:
                await statistics.multicast.report(metadata.get("name", ""), body.get("multicast"))
            for known, reports in (
                (statistics.kubernetes, body.get("networkPolicies") or ()),
                (statistics.antrea, body.get("antreaNetworkPolicies") or ()),
                (statistics.cluster, body.get("antreaClusterNetworkPolicies") or ()),
                (statistics.others, body.get("otherPolicies") or ()),
                (statistics.would_drop, body.get("wouldDrop") or ()),
                (statistics.would_allow, body.get("wouldAllow") or ()),
            ):
                if beginning:
                    known.take(metadata.get("name", ""), beginning, reports)
                else:
                    known.add(reports)
        info = resources.NODE_STATS_SUMMARIES
        answer = {"annotations": {TOTALS: statistics.taker}} if beginning else {}
        return {"kind": info.kind, "apiVersion": info.api_version, "metadata": answer}

    return [RoutedEndpoint(resources.NODE_STATS_SUMMARIES, Functions(create=summary))]


def stats_endpoints(statistics: Statistics) -> list[Endpoint]:
    return [
        _policies(resources.NETWORK_POLICY_STATS, statistics.kubernetes),
        _policies(resources.ANTREA_NETWORK_POLICY_STATS, statistics.antrea),
        _policies(resources.ANTREA_CLUSTER_NETWORK_POLICY_STATS, statistics.cluster),
        _multicast(statistics.multicast),
        _latency(statistics.latency),
    ]


def _policies(info: ResourceInfo, statistics: PolicyStatistics) -> Endpoint:
    async def get(ctx: Context, namespace: str, name: str) -> Answer:
        statistics.check()
        entry = statistics.get(namespace, name)
        if entry is None:
            raise not_found(info, name)
        return _typed(info, entry)

    async def listing(ctx: Context, namespace: str) -> Iterable[Object]:
        found = (statistics.get(*key) for key in await statistics.names(namespace))
        return (_typed(info, entry) for entry in found if entry is not None)

    return FunctionEndpoint(info, Functions(get=get, list=listing))


def _typed(info: ResourceInfo, entry: Object) -> Object:
    return {"kind": info.kind, "apiVersion": info.api_version, **entry}


def _multicast(groups: MulticastGroups) -> Endpoint:
    info = resources.MULTICAST_GROUPS

    async def get(ctx: Context, namespace: str, name: str) -> Answer:
        found = await groups.objects(name)
        if not found:
            raise not_found(info, name)
        return _typed(info, found[0])

    async def listing(ctx: Context, namespace: str) -> Iterable[Object]:
        return (_typed(info, group) for group in await groups.objects())

    return FunctionEndpoint(info, Functions(get=get, list=listing))


def _latency(known: Latest) -> Endpoint:
    """Build the NodeLatencyStats endpoint, which keeps each Node's latest report."""
    info = resources.NODE_LATENCY_STATS

    async def get(ctx: Context, namespace: str, name: str) -> Answer:
        found = known.get(name)
        if found is None:
            raise not_found(info, name)
        return found

    async def listing(ctx: Context, namespace: str) -> Iterable[Object]:
        return iter(known)

    async def create(ctx: Context, namespace: str, body: Object) -> Answer:
        name = body["metadata"].get("name", "")
        await ctx.server.node_access.check_acts_for(ctx.user, name)
        if known.is_full and known.get(name) is None:
            raise bad_request("there are reports of 100000 nodes already")
        stored = await written(ctx, info, body)
        if not stored["metadata"].get("creationTimestamp"):
            stored["metadata"]["creationTimestamp"] = now_text()
        if not ctx.dry_run:
            known.put(name, stored)
        return stored

    async def delete(ctx: Context, namespace: str, name: str) -> Answer:
        found = known.get(name)
        if found is None:
            raise not_found(info, name)
        if not ctx.dry_run:
            known.put(name, None)
        return found

    return FunctionEndpoint(info, Functions(get=get, list=listing, create=create, delete=delete))
