"""Query the flow aggregator through the Kubernetes API. ``apis.flow.query.unserved`` explains ApiErrors."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

import msgspec

from apis.flow.query import FlowList, FlowQuery
from apis.flow.record import Flow
from apis.kubernetes.meta import VersionMeta
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from client.watch import watch
from runtime.backoff import Backoff

SILENCE = 90.0  # seconds; the server sends bookmarks more often


class _Event(msgspec.Struct):
    metadata: VersionMeta
    problem: str = ""


async def list_flows(rest: RestClient, query: FlowQuery) -> list[Flow]:
    """Return the latest records, oldest first, or FlowSums for ``top``. Raises ApiError, ConnectionFailed."""
    return [*msgspec.json.decode(await rest.get(query.path(), query.parameters()), type=FlowList).items]


async def follow_flows(
    rest: RestClient,
    query: FlowQuery,
    after: str = "",
    tell: Callable[[str], None] = lambda _: None,
    told: str = "",
) -> AsyncGenerator[list[Flow], None]:
    """Yield batches of new records, each once, starting now or at the resourceVersion ``after``.

    Raises ApiError or ConnectionFailed if the watch cannot start or is rejected; later outages are retried.
    ``tell`` receives a message for an outage or a store write error, and "" on recovery. ``told`` is a
    problem that the caller has already reported.
    """
    backoff, begun = Backoff(maximum=5), False

    def report(problem: str) -> None:
        nonlocal told
        if problem != told:
            tell(problem)
        told = problem

    while True:
        asked = query.parameters() | {"watch": "1", "allowWatchBookmarks": "true", "resourceVersion": after}
        try:
            async with aclosing(watch(rest, query.path(), asked, idle_timeout=SILENCE)) as batches:
                async for events in batches:
                    last = msgspec.json.decode(events[-1].object, type=_Event)
                    begun, after = True, last.metadata.resource_version or after
                    backoff.reset()
                    report(last.problem)
                    if added := [event.object for event in events if event.type == "ADDED"]:
                        yield [msgspec.json.decode(each, type=Flow) for each in added]
        except (ApiError, ConnectionFailed) as error:
            if not begun or (isinstance(error, ApiError) and error.status < 429):
                raise
            report("the flow aggregator does not answer; waiting for it")
        await backoff.wait()
