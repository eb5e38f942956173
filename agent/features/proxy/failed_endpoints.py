"""Remember the endpoints that did not serve, until the connections to those that are removed have ended."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from pathlib import Path

from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.core.services.slices import Slice
from agent.datapath.pipeline.journal import Journal

FILE = "failed-endpoints"  # in the run directory

Failed = tuple[str, bytes]  # a Service's namespace/name, and a packed IP


class FailedEndpoints:
    """Keeps them in a journal, because an endpoint may be removed while the agent is down."""

    def __init__(self, reconciler: ConntrackReconciler, path: Path | None) -> None:
        self._listed = Counter[Failed]()  # in how many slices
        self._removed = Pending[Failed](reconciler)
        self._unlisted: set[Failed] = set()  # in the journal, but in no slice
        self._journal = Journal(path, "failed endpoints", loss="can leave their connections to time out")
        self._journal.load(self._replay)
        if not self._journal.trusted:
            self._journal.begin()
        self._removed.add(self._unlisted)

    def _replay(self, record: str) -> tuple[Failed, bool]:
        service, ip = record[1:].split()
        endpoint = service, bytes.fromhex(ip)
        (self._unlisted.add if record[0] == "+" else self._unlisted.remove)(endpoint)
        return endpoint, record[0] == "+"

    def note_slice(self, before: Slice | None, now: Slice | None) -> None:
        were, are = _not_serving(before), _not_serving(now)
        if were == are:
            return
        for endpoint in are - were:
            self._listed[endpoint] += 1
            self._unlisted.discard(endpoint)
            self._journal.note(endpoint, _record("+", endpoint))
        remaining = {each.ip.packed for each in now.endpoints} if now is not None else ()
        for endpoint in were - are:
            self._listed[endpoint] -= 1
            if not self._listed[endpoint]:
                del self._listed[endpoint]
                if endpoint[1] in remaining:
                    self._journal.end(endpoint, _record("-", endpoint))
                else:
                    self._unlisted.add(endpoint)
                    self._removed.add([endpoint])
        self._journal.save()

    def removed(self) -> Collection[Failed]:
        """Return the failed endpoints that may have left their Service since the last whole scan."""
        removed = self._removed.current()
        for endpoint in self._unlisted.difference(removed):
            self._unlisted.remove(endpoint)
            self._journal.end(endpoint, _record("-", endpoint))
        self._journal.save()
        return removed

    async def close(self) -> None:
        self._journal.close()


def _not_serving(part: Slice | None) -> set[Failed]:
    if part is None:
        return set()
    return {(part.service, each.ip.packed) for each in part.endpoints if not (each.ready or each.serving)}


def _record(sign: str, endpoint: Failed) -> str:
    return f"{sign}{endpoint[0]} {endpoint[1].hex()}"
