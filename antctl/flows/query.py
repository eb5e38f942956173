"""Query past and live flows through the Kubernetes API, and print them."""

from __future__ import annotations

import re
import select
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec
from msgspec.structs import replace

from antctl.api.session import Session, status_message
from antctl.errors import CommandError
from antctl.flows.cluster import Cluster
from antctl.flows.isolation import Isolation
from antctl.flows.printing import Printer, note
from antctl.flows.staged import StagedMarker, warning
from apis.flow.domains import domain_pattern
from apis.flow.query import MAX_LIMIT, FlowList, FlowQuery, unserved
from apis.flow.record import Flow

SILENCE = 60.0  # seconds


def ask(session: Session, query: FlowQuery) -> FlowList:
    """Run a flow query. Raises CommandError."""
    answer = session.request(query.path(), query.parameters(), silence=SILENCE)
    if answer.status >= 400:
        raise CommandError(unserved(answer.status, status_message(answer)))
    try:
        found = msgspec.json.decode(answer.body, type=FlowList)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise CommandError(f"the answer is no list of flows: {error}") from error
    if problem := found.unsupported(query):
        raise CommandError(problem)
    if found.problem:
        note(f"recent flows are missing: {found.problem}")
    return found


def permitted(session: Session, query: FlowQuery) -> FlowQuery:
    """Restrict a query to the context's Namespace if the user may not read all flows. Raises CommandError."""
    if query.namespace or session.request(query.path(), {"limit": "1"}, silence=SILENCE).status != 403:
        return query
    namespace = session.context_namespace()
    note(f"you may not read all flows: using the Namespace {namespace}")
    return replace(query, namespace=namespace)


def show(session: Session, query: FlowQuery, form: str, follow: bool, would_drop: bool = False) -> None:
    """Print the matching flows, and with ``follow`` new ones as they arrive. Raises CommandError."""
    limit = query.limit
    if not 0 < limit <= MAX_LIMIT:
        raise CommandError(f"--limit must be from 1 to {MAX_LIMIT}")
    isolation = Isolation(Cluster(session), query)
    if isolation.policies:
        query = replace(query, isolation=True, limit=MAX_LIMIT)
    if would_drop:
        query = replace(query, allowed=True, limit=MAX_LIMIT)
    marker = StagedMarker(session, query.namespace)

    def prepare(records: Sequence[Flow]) -> list[Flow]:
        marked = marker.mark(isolation.sift(records))
        if would_drop and marker.forbidden:
            raise CommandError("--would-drop needs the right to list stagedpolicies: ask for the role view")
        if marked.problem:
            note(marked.problem)
        return [each for each in marked.flows if not would_drop or warning(each)]

    found = ask(session, query)
    flows = prepare(found.items)
    printer = Printer(form, sums=bool(query.top))
    printer.write(flows[:limit] if query.top else flows[-limit:])
    isolation.tell_if_gone(flows)
    if follow:
        _follow(session, query, found.metadata.resource_version, lambda new: printer.write(prepare(new)))
    elif would_drop and found.more:
        note(f"only {len(found.items):,} records were checked: use --sum, or narrow the filter")
    elif found.more or len(flows) > limit:
        note(f"only the {'largest' if query.top else 'newest'}: there are more with a higher --limit")
    elif would_drop and found.items and not flows:
        note("no staged policy would drop the flows that were checked")
    elif not flows:
        note("no flows match: check the names; agents with the FlowExporter on report within a minute or two")
        if hint := _how_ends_are_read(query):
            note(hint)
        if domain_pattern(query.destination):
            note("domain names are recorded only with flowExporter.domainNames and an up-to-date aggregator")
        if query.labels:
            note("labels are recorded only if recordContents.podLabels is on in the aggregator")


def _how_ends_are_read(query: FlowQuery) -> str:
    """Return a hint about how an ambiguous source or destination filter was interpreted."""
    for end in query.source, query.destination:
        if re.fullmatch("(service|svc)/[^/]+", end):
            return f"{end} is taken for a Pod: a Service is service/NAMESPACE/NAME"
        if end != "outside" and re.fullmatch("[a-z][a-z0-9-]*", end):
            place = f" in {query.namespace}" if query.namespace else ""
            return f"{end} is taken for a Pod{place}: others are NAMESPACE/POD, or 'NAMESPACE/*'"
    return ""


def _follow(session: Session, query: FlowQuery, after: str, write: Callable[[Sequence[Flow]], None]) -> None:
    import asyncio  # with aiohttp more than all the rest of the command

    from client.errors import ApiError, ConnectionFailed
    from client.flows import follow_flows
    from client.rest import RestClient

    endpoint = session.endpoint()

    async def relay() -> None:
        async with RestClient(endpoint, "antctl") as rest:
            with suppress(TimeoutError):
                async with asyncio.timeout(session.timeout or None):
                    async for flows in follow_flows(rest, query, after, _tell):
                        await asyncio.to_thread(write, flows)

    async def run() -> None:
        relaying = asyncio.create_task(relay())  # asyncio.run ends it
        while not relaying.done():
            if _reader_has_gone():
                raise BrokenPipeError
            await asyncio.wait([relaying], timeout=0.5)
        relaying.result()

    try:
        asyncio.run(run())
    except ApiError as error:
        raise CommandError(unserved(error.status, error.message)) from error
    except ConnectionFailed as error:
        raise CommandError(f"flows cannot be followed: {error}") from error


def _tell(problem: str) -> None:
    note(problem or "flows arrive again")


def _reader_has_gone() -> bool:
    """Return whether stdout's pipe is closed, as after `| grep -m1`, without writing to it."""
    try:
        output = select.poll()
        output.register(sys.stdout, 0)
    except (AttributeError, OSError):  # Windows; an output that is no file
        return False
    return any(events & (select.POLLERR | select.POLLHUP) for _, events in output.poll(0))
