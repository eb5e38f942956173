"""Start SupportBundleCollections, track the agents' reports, and complete them.

Only one runs at a time on Nodes, and one per Namespace on ExternalNodes (Antrea v2.7); the others wait,
oldest first. After a controller restart, running collections start again and finished agents report again.
Each replica serves its own agents and replicates their reports; the leader writes the statuses.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from apis.antrea.supportbundles import CollectionSpec, CollectionStatus, SupportBundleCollection
from apis.labels import SelectorError
from apis.meta.convert import parse_time, time_text
from apis.record import Change
from client.errors import ApiError, ConnectionFailed
from client.resources import SUPPORT_BUNDLE_COLLECTIONS
from client.rest import RestClient
from controller.core.api.policies import reporting_node
from controller.core.informers.inputs import Key
from controller.core.replicas.replication import ReportReplicator
from controller.core.status.writer import Statuses, Target
from controller.features.supportbundles import conditions
from controller.features.supportbundles.admission import SupportBundleCollections
from controller.features.supportbundles.conditions import Report
from controller.features.supportbundles.credentials import Unusable, credentials
from controller.features.supportbundles.record import CollectionRecord
from controller.features.supportbundles.span import span_of
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop

logger = log.get("controller.supportbundles")

RETRY = 10.0  # seconds before retrying a failed start, e.g. for a missing Secret
STORE = "supportbundlecollections"
BUNDLES: Final = "bundles"  # the replication topic


@dataclass(eq=False, slots=True)
class _Active:
    """A collection that has been published to agents."""

    record: CollectionRecord
    places: frozenset[str]
    expires: float  # Unix time
    reports: dict[str, Report] = field(default_factory=dict)


class Collections:
    """Manages active collections. Every replica calls ``run``; the leader also runs ``statuses``."""

    def __init__(
        self,
        client: RestClient,
        statuses: Statuses,
        table: SupportBundleCollections,
        publish: Callable[[list[Change]], object],
        exchange: ReportReplicator,
    ) -> None:
        self.statuses = statuses
        self._client = client
        self._table = table
        self._publish = publish
        self._exchange = exchange
        self._active: dict[str, _Active] = {}
        self._loop = ReconcileLoop("support-bundles", self._settle)

    def report(self, name: str, nodes: Iterable[Mapping[str, Any]]) -> None:
        """Record agents' results for a collection. Ignored unless it is active."""
        active = self._active.get(name)
        if active is None:
            return
        for node in nodes:
            key = reporting_node(node)
            if key in active.record.span:
                active.reports[key] = Report(
                    bool(node.get("completed")), str(node.get("error") or ""), self._exchange.stamp()
                )
                self._exchange.replicate(BUNDLES, (active.record.uid, key))
        self._loop.trigger()

    # --- replication.Topic ---

    def keys(self) -> list[Key]:
        return [(active.record.uid, node) for active in self._active.values() for node in active.reports]

    def word(self, key: Key) -> tuple[int, Any] | None:
        active = self._by_uid(key[0])
        report = active.reports.get(key[1]) if active is not None else None
        return None if report is None else (report.stamp, [report.completed, report.error])

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        active = self._by_uid(key[0])
        if active is None or key[1] not in active.record.span:
            return None
        known = active.reports.get(key[1])
        if known is not None and known.stamp >= stamp:
            return False
        completed, error = msgspec.convert(value, tuple[bool, str])
        active.reports[key[1]] = Report(completed, error, stamp)
        self._loop.trigger()
        return True

    def _by_uid(self, uid: str) -> _Active | None:
        return next((active for active in self._active.values() if active.record.uid == uid), None)

    # --- lifecycle ---

    async def run(self) -> None:
        """Reconcile collections until cancelled."""
        patience = Backoff(initial=0.05, maximum=1)
        while not self._table.listed or self._table.missing:
            await patience.wait()
        with self._table.subscribed(self._changed):
            for key, collection in list(self._table.heard.items()):
                self._changed(key, None, collection)
            await self._loop.run()

    def _changed(
        self, key: Key, old: SupportBundleCollection | None, new: SupportBundleCollection | None
    ) -> None:
        if new is None:
            self.statuses.forget(_target(key[1]))
        else:
            self.statuses.seen(_target(key[1]), new.status, new.metadata.resource_version)
        self._loop.trigger()

    async def _settle(self) -> float | None:
        """Reconcile all collections. Return the seconds until the next expiry or retry, or None."""
        present = {name: collection for (_, name), collection in self._table.heard.items()}
        for name, active in list(self._active.items()):
            collection = present.get(name)
            if (
                collection is None
                or collection.metadata.uid != active.record.uid
                or collection.holds("Completed")
            ):
                self._publish([Change(STORE, active.record, None)])
                del self._active[name]
        new = [each for name, each in present.items() if name not in self._active]
        retry = False
        for collection in sorted((each for each in new if not each.holds("Completed")), key=_order):
            status = await self._begin(collection)
            if status is not None:
                self._write(collection.metadata.name, collection.metadata.uid, status)
                retry = retry or not _holds(status, "Completed")
        now = time.time()
        for name, active in self._active.items():
            status = conditions.progress(active.record.span, active.reports, now >= active.expires)
            self._write(name, active.record.uid, status)
        waits = [active.expires - now for active in self._active.values() if active.expires > now]
        return min([*waits, *([RETRY] if retry else [])], default=None)

    async def _begin(self, collection: SupportBundleCollection) -> CollectionStatus | None:
        """Publish the collection to its agents, or return a status that explains why it cannot start."""
        metadata, spec = collection.metadata, collection.spec
        expires = parse_time(metadata.creation_timestamp) + 60 * spec.expiration_minutes
        if time.time() >= expires:
            return conditions.expired_before_start()
        places = _places(spec)
        if any(places & active.places for active in self._active.values()):
            return conditions.waiting("Conflict", conditions.CONFLICT)
        try:
            content = {
                "expiredAt": time_text(expires),
                "sinceTime": spec.since_time,
                "fileServer": {
                    "url": spec.file_server.url,
                    "hostPublicKey": spec.file_server.host_public_key,
                },
                "authentication": await credentials(self._client, spec.authentication),
            }
            span = await span_of(self._client, spec)
        except (Unusable, SelectorError, ApiError, ConnectionFailed) as error:
            logger.warning("SupportBundleCollection %s cannot start: %s", metadata.name, error)
            return conditions.waiting("InternalError", str(error))
        record = CollectionRecord(metadata.name, metadata.uid, span, content)
        self._active[metadata.name] = _Active(record, places, expires)
        self._publish([Change(STORE, None, record)])
        logger.info("SupportBundleCollection %s started on %d agents", metadata.name, len(span))
        return None

    def _write(self, name: str, uid: str, status: CollectionStatus) -> None:
        def wanted() -> CollectionStatus | None:
            """Return the status, unless the collection has since been completed, deleted or recreated."""
            now = self._table.heard.get(("", name))
            return status if now and now.metadata.uid == uid and not now.holds("Completed") else None

        if wanted() is not None:
            self.statuses.due(_target(name), wanted)


def _target(name: str) -> Target:
    return Target(SUPPORT_BUNDLE_COLLECTIONS, "", name)


def _order(collection: SupportBundleCollection) -> tuple[bool, str, str]:
    """Sort key: already started collections first, then the oldest."""
    metadata = collection.metadata
    return not collection.holds("Started"), metadata.creation_timestamp, metadata.name


def _places(spec: CollectionSpec) -> frozenset[str]:
    """Return the scopes in which collections conflict: "" for Nodes, the Namespace for ExternalNodes."""
    external = [spec.external_nodes.namespace] if spec.external_nodes is not None else []
    return frozenset([*([""] if spec.nodes is not None else []), *external])


def _holds(status: CollectionStatus, kind: str) -> bool:
    return any(each.type == kind and each.status == "True" for each in status.conditions or ())
