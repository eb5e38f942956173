"""Query flows for the UI, and refresh the result when new ones arrive."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import aclosing
from operator import attrgetter

import msgspec
from msgspec.structs import replace

from antctl.errors import CommandError
from antctl.flows.cluster import Cluster as Lookup
from antctl.flows.isolation import Isolation
from antctl.ui.cluster.mirror import Cluster
from apis.flow.query import MAX_LIMIT, FlowList, FlowQuery
from apis.flow.record import Flow
from client.flows import follow_flows

_CONNECTION = attrgetter(
    "source_ip",
    "source_transport_port",
    "destination_ip",
    "destination_transport_port",
    "protocol_identifier",
    "flow_start_seconds",
    "ingress_network_policy_rule_action",
    "egress_network_policy_rule_action",
    "http_vals",
)


async def read(cluster: Cluster, query: FlowQuery) -> FlowList:
    """Run one query. Raises ApiError, ConnectionFailed and CommandError."""
    found = msgspec.json.decode(await cluster.rest.get(query.path(), query.parameters()), type=FlowList)
    if problem := found.unsupported(query):
        raise CommandError(problem)
    return found


async def flows(
    cluster: Cluster, query: FlowQuery, live: bool, tell: Callable[[str], None]
) -> AsyncGenerator[list[Flow], None]:
    """Yield lists of flows, the newest or largest first. ``tell`` receives a warning while some may be
    missing, and then "". Raises ApiError, ConnectionFailed and CommandError.
    """
    limit = query.limit
    isolation = await asyncio.to_thread(Isolation, Lookup(cluster.session), query)
    if isolation.policies:
        query = replace(query, isolation=True, limit=MAX_LIMIT)
    past = await read(cluster, query)
    tell(past.problem)
    found = await asyncio.to_thread(isolation.sift, past.items if query.top else _newest(past.items))
    yield found[:limit]
    if not live:
        return
    following = follow_flows(cluster.rest, query, past.metadata.resource_version, tell, past.problem)
    async with aclosing(following) as batches:
        async for batch in batches:
            found = _newest(found[::-1] + await asyncio.to_thread(isolation.sift, batch))[:limit]
            yield found


def _newest(records: Iterable[Flow]) -> list[Flow]:
    """Keep each connection's last record, which has the totals, and all records with HTTP requests."""
    last = {_CONNECTION(each): each for each in records}
    return sorted(last.values(), key=attrgetter("flow_end_seconds"))[::-1]
