"""List and watch one resource, passing raw objects to a handler, which decodes them.

This is the Kubernetes informer loop: list, watch from the last version seen, and list again after 410.
Failures are retried with jittered backoff, and reported to `runtime.health` if they last.

As in client-go, a list requests any state not older than the last one seen. kube-apiserver serves that from
memory; a consistent or paginated list reads etcd and costs four times as much, so it is only the fallback.

Lists can use protobuf, which costs kube-apiserver a quarter of JSON's CPU time. Watches carry little data and
always use JSON.
"""

from __future__ import annotations

import copy
import logging
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from typing import Any, NamedTuple, Protocol

import msgspec

from apis.envelope import EnvelopeError
from apis.kubernetes.meta import ListMeta, VersionedObject
from client.errors import ApiError, ConnectionFailed, Silent
from client.listing import ListSplitter, decode_list
from client.nesting import shallow
from client.protobuf_listing import MessageSplitter
from client.resources import CUSTOM_RESOURCE_DEFINITIONS
from client.rest import JSON, PROTOBUF, RestClient
from client.watch import WatchFrame, error_of, watch
from runtime import health, log, metrics
from runtime.backoff import Backoff
from runtime.clustersize import max_reconnect_delay, period_factor

logger = log.get("client.reflector")

# Servers send a BOOKMARK about every minute, so longer silence means a dead connection.
IDLE_SECONDS = 150.0
LIST_IDLE_SECONDS = 30.0
COMPONENT = "kubernetes-api"  # of health findings
PAGE_SIZE = 500  # objects per list request; a page of 3 kB Pods is 1.5 MB and decodes in a few ms

_WATCHES = metrics.gauge(
    "antrea_kubernetes_watches",
    "Watches of the Kubernetes API that the process has open or is opening.",
    "path",
    "field_selector",
)

# Within a cluster, decompressing a list takes longer than transferring it uncompressed.
_UNCOMPRESSED = {"Accept-Encoding": "identity"}


class Handler(Protocol):
    """Receives a reflector's lists and events. Calls are sequential, and each may await.

    A list is ``list_started``, one ``list_page`` per batch, then ``list_finished``; known objects on no page
    have been deleted. A failed list starts over. An exception stops the reflector, so the handler must deal
    with malformed objects itself.
    """

    async def list_started(self) -> None: ...

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None: ...

    async def list_finished(self) -> None: ...

    async def events(self, events: Sequence[WatchFrame]) -> None:
        """Handle a non-empty, ordered batch of ADDED, MODIFIED and DELETED events."""


class Advance(NamedTuple):
    """The handler has received all changes up to ``version``, from a list or from events."""

    version: str
    listed: bool


_decode_object = msgspec.json.Decoder(VersionedObject).decode


class Reflector:
    """Lists and watches the objects under one collection path.

    ``take_messages`` enables protobuf lists, and receives their batches instead of ``list_page`` (see
    client.protobuf_listing).

    An ``optional`` resource need not be installed: the handler gets an empty list first, and the objects once
    it is. If it is uninstalled, the handler gets an empty list once the CustomResourceDefinition
    ``definition`` is confirmed gone. That check needs permission to list CRDs.
    """

    def __init__(
        self,
        client: RestClient,
        path: str,
        handler: Handler,
        *,
        label_selector: str = "",
        field_selector: str = "",
        take_messages: Callable[[bytes], Awaitable[None]] | None = None,
        page_size: int = PAGE_SIZE,
        backoff: Backoff | None = None,
        optional: bool = False,
        definition: str = "",
    ) -> None:
        self.client = client
        self.path = path
        self.handler = handler
        self.synced = False  # True forever once the first list has been delivered
        self.missing = False  # the server does not serve the resource (404), so none of its objects exist
        self.unlisted = False  # it was missing, and has not been listed since: the handler may know nothing
        self.failing = False  # a request has failed, and nothing has been received since
        self.version = ""  # the last resourceVersion seen
        self.lists = 0  # how many lists were begun
        self.on_advance: Callable[[Advance], None] | None = None  # not called for bookmarks
        self._selectors = {
            key: value
            for key, value in (("labelSelector", label_selector), ("fieldSelector", field_selector))
            if value
        }
        self._take_messages = take_messages
        self._page_size = page_size
        self._optional = optional
        self._definition = definition
        self._handed_over = False  # the handler may have objects
        self._backoff = backoff or Backoff(initial=0.1, maximum=10, reset_after=20)
        self._reconnect_backoff = copy.copy(self._backoff)  # while the server is unreachable
        self._missing_backoff = copy.copy(self._backoff)  # while an optional resource is not installed
        self._in_pages = False  # the last attempt at a whole list has failed
        self._complaint = ""  # the last failure logged: the same one is not repeated
        self._outage = health.Outage()

    async def run(self) -> None:
        """List and watch until cancelled."""
        self._outage.update(None)
        with health.reporting(self._outage.findings):
            await self._list_and_watch()

    async def _list_and_watch(self) -> None:
        fresh = True
        while True:
            try:
                if fresh:
                    await self._list()
                    fresh = False
                with _WATCHES.labels(self.path, self._selectors.get("fieldSelector", "")).track_inprogress():
                    await self._watch()
                self._recovered()
            except ApiError as error:
                self.missing = error.status == 404
                self.unlisted = self.unlisted or self.missing
                fresh = fresh or self.missing  # a reinstalled resource has different objects
                if error.gone or (error.status == 504 and error.reason == "Timeout"):
                    logger.info("%s: version %s is gone, listing again", self.path, self.version)
                    fresh = True
                    if error.gone and self._complaint != "gone":
                        self._complaint = "gone"
                        continue
                if self.missing and self._optional:
                    self._outage.update(None)
                    await self._wait_for_it()
                    continue
                self._complain(error)
            except Silent:
                logger.log(log.V(1), "The watch of %s received no data, reconnecting", self.path)
            except ConnectionFailed as error:
                self._complain(error)
                limit = max_reconnect_delay(self.client.cluster_size())
                self._reconnect_backoff.maximum = min(limit, self._backoff.maximum)
                await self._reconnect_backoff.wait()
                continue
            await self._backoff.wait()

    async def _wait_for_it(self) -> None:
        """Handle a 404. Keep known objects while the CRD exists: a starting server may briefly return 404."""
        if not self.synced or (self._handed_over and await self._undefined()):
            self._handed_over = False
            await self.handler.list_started()
            await self.handler.list_finished()
            self.synced = True
        if self._complaint != "missing":
            self._complaint = "missing"
            logger.info("The server does not have %s; waiting for it to be installed", self.path)
        self._missing_backoff.maximum = self._backoff.maximum * period_factor(self.client.cluster_size())
        await self._missing_backoff.wait()

    async def _undefined(self) -> bool:
        """Whether the server says that the resource's definition does not exist."""
        if not self._definition:
            return False
        query = {"fieldSelector": f"metadata.name={self._definition}"}
        try:
            found = decode_list(await self.client.get(CUSTOM_RESOURCE_DEFINITIONS.path(), query))
        except (ApiError, ConnectionFailed, msgspec.DecodeError, UnicodeDecodeError) as error:
            logger.log(log.V(1), "Cannot find out whether %s is defined: %s", self._definition, error)
            return False
        return bool(found.metadata.resource_version) and not found.items

    def _complain(self, error: ApiError | ConnectionFailed) -> None:
        self._outage.update(self._finding(error))
        sentence = str(error)
        level = log.V(2) if sentence == self._complaint else logging.WARNING
        logger.log(level, "Failed to list or watch %s: %s", self.path, sentence)
        self._complaint, self.failing = sentence, True

    def _finding(self, error: ApiError | ConnectionFailed) -> health.Finding:
        if isinstance(error, ConnectionFailed):  # without the path, so that all watches share one finding
            reason = str(error).replace(self.path, "", 1).rstrip(".")
            cause = f"Watches of the Kubernetes API fail, so changes wait: {reason}."
            return health.Finding(COMPONENT, cause, "Check kube-apiserver and the network path to it.")
        # Without the URL, whose query changes with each attempt.
        reason = f"{error.message.rstrip('.')} (HTTP {error.status})"
        cause = f"The watch of {self.path} fails, so changes wait: {reason}."
        if error.status not in (403, 404):
            return health.Finding(COMPONENT, cause, "Check kube-apiserver.")
        # A resource that is not installed has no objects to miss.
        severity = health.Severity.WARNING if error.status == 404 else health.Severity.FAILURE
        return health.Finding(COMPONENT, cause, "Apply the CRDs and roles of this version again.", severity)

    def _recovered(self) -> None:
        self._complaint, self.failing = "", False
        self._backoff.reset()
        self._reconnect_backoff.reset()
        self._missing_backoff.reset()

    async def _list(self) -> None:
        self.lists += 1
        await self.handler.list_started()
        in_pages = self._in_pages
        page: dict[str, str | int] = {"limit": self._page_size}
        try:
            metadata = await self._receive(page if in_pages else {"resourceVersion": self.version or "0"})
            version = metadata.resource_version
            while metadata.continue_:  # a server may paginate even without a limit
                metadata = await self._receive({**page, "continue": metadata.continue_})
        except ApiError as error:
            # Fall back to pagination if the server cannot serve the requested version.
            self._in_pages = in_pages or error.status in (400, 410, 504)
            raise
        except Silent as error:  # the server may build the whole list before sending any
            self._in_pages = True
            raise ConnectionFailed(str(error)) from error
        await self.handler.list_finished()
        if self.on_advance is not None:
            self.on_advance(Advance(version, listed=True))
        self.version = version
        self.synced = True
        self.unlisted = self.failing = False
        self._in_pages = False
        logger.log(log.V(1), "Listed %s at version %s", self.path, version)

    async def _receive(self, query: dict[str, str | int]) -> ListMeta:
        """Send one list request, stream its objects to the handler, and return the list metadata."""
        splitter: ListSplitter | MessageSplitter = ListSplitter()
        take: Callable[[Any], Awaitable[None]] = self.handler.list_page
        async with self.client.stream(
            self.path,
            query={**query, **self._selectors},
            accept=JSON if self._take_messages is None else f"{PROTOBUF}, {JSON}",
            idle_timeout=LIST_IDLE_SECONDS,
            headers=_UNCOMPRESSED,
        ) as stream:
            self.missing = False
            self._handed_over = True
            if self._take_messages is not None and stream.content_type == PROTOBUF:
                splitter, take = MessageSplitter(), self._take_messages
            async for chunk in stream:
                self._in_pages = True  # reset when the list completes
                with self._reading():
                    items = splitter.feed(chunk)
                if items:
                    await take(items)
        with self._reading():
            rest = splitter.finish()
        if rest.items:
            await take(rest.items)
        return rest.metadata

    @contextmanager
    def _reading(self) -> Iterator[None]:
        """Convert list decoding errors to ConnectionFailed."""
        try:
            yield
        except (msgspec.DecodeError, UnicodeDecodeError, EnvelopeError) as error:
            raise ConnectionFailed(f"{self.path}: the answer is no list: {error}") from error

    async def _watch(self) -> None:
        query: dict[str, str | int] = {
            "watch": "1",
            "resourceVersion": self.version,
            "allowWatchBookmarks": "true",
            # The server ends the watch after this long; spread, so that not all clients return at once.
            "timeoutSeconds": random.randint(300, 600),
            **self._selectors,
        }
        events = watch(
            self.client,
            self.path,
            query,
            idle_timeout=IDLE_SECONDS,
            on_open=lambda: self._outage.update(None),
        )
        async with aclosing(events) as batches:
            async for batch in batches:
                await self._hand_over(batch)
                self._recovered()

    async def _hand_over(self, batch: list[WatchFrame]) -> None:
        """Deliver a batch to the handler. An ERROR event is raised after the events before it."""
        error: ApiError | None = None
        changes: list[WatchFrame] = []
        for event in batch:
            if event.type == "ERROR":
                error, batch = error_of(event, self.path), batch[: batch.index(event)]
                break
            if event.type != "BOOKMARK":
                changes.append(event)
        if changes:
            await self.handler.events(changes)
            if self.on_advance is not None and (version := self._version_of(changes[-1])):
                self.on_advance(Advance(version, listed=False))
        for event in reversed(batch):
            if version := self._version_of(event):
                self.version = version
                break
        if error is not None:
            raise error

    def _version_of(self, event: WatchFrame) -> str:
        try:
            return _decode_object(event.object).metadata.resource_version
        except RecursionError:
            return self._version_of(WatchFrame(event.type, shallow(event.object)))
        except (msgspec.DecodeError, UnicodeDecodeError):
            return ""  # malformed: the handler reports it by name
