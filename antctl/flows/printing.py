"""Print batches of flows as sentences, JSON lines or CSV."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterable, Sequence
from operator import attrgetter

import click
import msgspec

from antctl.flows import sentences
from antctl.flows.staged import MarkedFlow
from apis.flow import csvtext
from apis.flow.query import KEPT, FlowSum
from apis.flow.record import Flow
from apis.flow.words import drop_reason, printable, verdict

REMEMBERED = 100_000  # lines
_LAST_COLUMNS = ("stagedVerdict", "stagedPolicy", "destinationDomainName", "outcome")
[_CONNECTIONS] = (field for field in msgspec.structs.fields(FlowSum) if field.name == "connections")
_connection = attrgetter(
    "source_ip", "source_transport_port", "destination_ip", "destination_transport_port",
    "protocol_identifier", "flow_start_seconds",
)  # fmt: skip


def note(text: str) -> None:
    click.echo(f"({printable(text)})", err=True)


class Printer:
    def __init__(self, form: str, sums: bool) -> None:
        self._form, self._sums = form, sums
        self._said: set[int] = set()
        fields = (*KEPT, _CONNECTIONS) if sums else KEPT
        # Scripts may read CSV by position, so the newer fields follow all other columns.
        fields = tuple(field for field in fields if field.encode_name not in _LAST_COLUMNS)
        self._values = attrgetter(*(field.name for field in fields))
        if form == "csv":
            click.echo(",".join([*(field.encode_name for field in fields), *_LAST_COLUMNS]))

    def write(self, flows: Sequence[Flow]) -> None:
        if self._form == "csv":
            lines = [csvtext.lines(self._values(flow) + _last_values(flow) for flow in flows)]
        elif self._form == "json":
            lines = [printable(_json(flow)) + "\n" for flow in flows]
        else:
            width = _width()
            lines = [sentences.lines(flow, width) for flow in (flows if self._sums else self._news(flows))]
        click.echo("".join(lines), nl=False)

    def _news(self, flows: Sequence[Flow]) -> Iterable[Flow]:
        """Skip records that would print a duplicate line, as a connection's final record often does."""
        for flow in _latest(flows):
            line = hash((_connection(flow), sentences.sentence(flow)))
            if line not in self._said:
                if len(self._said) >= REMEMBERED:
                    self._said.clear()
                without_requests = sentences.sentence(msgspec.structs.replace(flow, http_vals=""))
                self._said.update((line, hash((_connection(flow), without_requests))))
                yield flow


def _json(flow: Flow) -> str:
    reason = drop_reason(flow)
    return msgspec.json.encode(
        msgspec.to_builtins(flow) | {"dropReason": reason} if reason else flow
    ).decode()


def _last_values(flow: Flow) -> tuple[str, ...]:
    mark = (flow.staged_verdict, flow.staged_policy) if isinstance(flow, MarkedFlow) else ("", "")
    return *mark, flow.destination_domain_name, flow.outcome


def _latest(flows: Sequence[Flow]) -> Iterable[Flow]:
    """Keep each connection's last record, which has the totals, and any that add other information."""
    kept: dict[object, Flow] = {}
    for flow in reversed(flows):
        kept.setdefault((_connection(flow), flow.http_vals, verdict(flow)), flow)
    return sorted(kept.values(), key=attrgetter("flow_end_seconds"), reverse=True)[::-1]


def _width() -> int | None:
    """Return the width to wrap at, or None in a pipe, where each flow stays on one line for grep."""
    if sys.stdout.isatty():
        return max(20, shutil.get_terminal_size().columns)
    return None
