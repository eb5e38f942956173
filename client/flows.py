"""Flows from the aggregator's store, through the Kubernetes API. ``apis.flow.query.unserved`` has the
sentence for an ApiError."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

import msgspec

from apis.flow.query import FlowList, FlowQuery, Position
from apis.flow.record import Flow
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from client.watch import watch
from runtime.backoff import Backoff

SILENCE = 90.0  # seconds; the server sends bookmarks more often


class _Event(msgspec.Struct):
    metadata: Position
    problem: str = ""


async def list_flows(rest: RestClient, query: FlowQuery) -> list[Flow]:
    """The newest records, the newest last; with ``top`` FlowSums. Raises ApiError, ConnectionFailed."""
    return [*msgspec.json.decode(await rest.get(query.path(), query.parameters()), type=FlowList).items]


async def follow_flows(
    rest: RestClient,
    query: FlowQuery,
    after: str = "",
    tell: Callable[[str], None] = lambda _: None,
    told: str = "",
) -> AsyncGenerator[list[Flow], None]:
    """Records as they come, each once: from now on, or from ``after``, the resourceVersion of a list.

    Raises ApiError or ConnectionFailed if it cannot begin, or is refused. An aggregator that goes away is
    waited for; ``tell`` hears of that, of a store that cannot write, and "" when all is well again.
    ``told`` is the problem that the caller knows of already."""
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
