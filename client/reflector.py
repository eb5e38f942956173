"""List and watch one resource for ever, as raw bytes, and tell a handler what happened.

The loop of every Kubernetes informer: list, watch from the list's version, go on from the last version seen
when the watch ends, list again when the server no longer knows that version (410). Between failures it waits,
with jitter. Decoding is the handler's: it knows which fields matter.

As client-go does, a list asks for any state that is not older than what was seen before: kube-apiserver has
it in memory, while a list of the newest state, or one in pages, is read from etcd and costs it four times as
much. Where that fails, the next attempt is a list in pages of the newest state.

To write a list in protobuf takes kube-apiserver a quarter of the CPU that JSON takes it. Who follows many
objects can have lists so, from servers that offer it; watches carry little, and are always JSON.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from typing import Any, Protocol

import msgspec

from apis.envelope import EnvelopeError
from client.errors import ApiError, ConnectionFailed, Silent
from client.listing import ListMeta, ListSplitter, decode_list
from client.nesting import shallow
from client.protobuf_listing import MessageSplitter
from client.resources import CUSTOM_RESOURCE_DEFINITIONS
from client.rest import JSON, PROTOBUF, RestClient
from client.watch import WatchFrame, error_of, watch
from runtime import log
from runtime.backoff import Backoff

logger = log.get("client.reflector")

# Servers send a BOOKMARK about every minute: a watch that is silent for longer is a connection to nobody.
IDLE_SECONDS = 150.0
LIST_IDLE_SECONDS = 30.0
PAGE_SIZE = 500  # objects per list request; a page of 3 kB Pods is 1.5 MB and decodes in a few ms


# To inflate a list takes longer than to receive it, inside of a cluster.
_UNCOMPRESSED = {"Accept-Encoding": "identity"}


class Handler(Protocol):
    """What a reflector tells. All calls come one after the other; each may await (and so slice its work).

    A list is ``list_started``, ``list_page`` for each part of it, ``list_finished``: what was there before
    and is on no page has been deleted meanwhile. A list that fails half-way is simply started again. An
    exception from the handler ends the reflector: it must deal with malformed objects itself.
    """

    async def list_started(self) -> None: ...

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None: ...

    async def list_finished(self) -> None: ...

    async def events(self, events: Sequence[WatchFrame]) -> None:
        """A batch of ADDED, MODIFIED and DELETED, in order; never empty."""


class _Meta(msgspec.Struct, rename="camel"):
    resource_version: str = ""


class _Object(msgspec.Struct):
    metadata: _Meta = msgspec.field(default_factory=_Meta)


_decode_object = msgspec.json.Decoder(_Object).decode


class Reflector:
    """Follows the objects under one collection path.

    ``take_messages`` is called in place of the handler's ``list_page`` where a list comes in protobuf, with a
    part of its message (see client.protobuf_listing). Without it lists are asked for in JSON.

    With ``optional`` the resource may be one that the server does not have, until somebody installs it: the
    handler then hears of an empty list at first, and of the objects as soon as there can be any. If it
    goes again, deletions that were missed are made up for once the CustomResourceDefinition named
    ``definition`` is seen to be gone; that takes the right to list those.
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
        self.synced = False  # the first list has been handed over; it never becomes False again
        self.missing = False  # the server does not serve the resource (404), so none of its objects exist
        self.unlisted = False  # it was missing, and has not been listed since: the handler may know nothing
        self.version = ""  # the last resourceVersion seen
        self.lists = 0  # how many lists were begun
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
        self._in_pages = False  # the last attempt at a whole list has failed
        self._complaint = ""  # the last failure logged: the same one is not repeated

    async def run(self) -> None:
        """Never returns; cancel it."""
        fresh = True
        while True:
            try:
                if fresh:
                    await self._list()
                    fresh = False
                await self._watch()
                self._recovered()
            except ApiError as error:
                self.missing = error.status == 404
                self.unlisted = self.unlisted or self.missing
                fresh = fresh or self.missing  # should it come back, its objects are others
                if error.gone or (error.status == 504 and error.reason == "Timeout"):
                    logger.info("%s: version %s is gone, listing again", self.path, self.version)
                    fresh = True
                    if error.gone and self._complaint != "gone":
                        self._complaint = "gone"
                        continue
                if self.missing and self._optional:
                    await self._wait_for_it()
                else:
                    self._complain(str(error))
            except Silent:
                logger.log(log.V(1), "The watch of %s was silent and is opened anew", self.path)
            except ConnectionFailed as error:
                self._complain(str(error))
            await self._backoff.wait()

    async def _wait_for_it(self) -> None:
        """The server does not have the resource. What was known of its objects stays known while it is
        defined: a server that starts may answer so for a moment."""
        if not self.synced or (self._handed_over and await self._undefined()):
            self._handed_over = False
            await self.handler.list_started()
            await self.handler.list_finished()
            self.synced = True
        if self._complaint != "missing":
            self._complaint = "missing"
            logger.info("The server does not have %s; it is followed as soon as it does", self.path)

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

    def _complain(self, sentence: str) -> None:
        level = log.V(2) if sentence == self._complaint else logging.WARNING
        logger.log(level, "Cannot follow %s: %s", self.path, sentence)
        self._complaint = sentence

    def _recovered(self) -> None:
        self._complaint = ""
        self._backoff.reset()

    async def _list(self) -> None:
        self.lists += 1
        await self.handler.list_started()
        in_pages = self._in_pages
        page: dict[str, str | int] = {"limit": self._page_size}
        try:
            metadata = await self._receive(page if in_pages else {"resourceVersion": self.version or "0"})
            version = metadata.resource_version
            while metadata.continue_:  # also of a whole list: a server may send less than it was asked for
                metadata = await self._receive({**page, "continue": metadata.continue_})
        except ApiError as error:
            # Whether it does not have what it was asked for.
            self._in_pages = in_pages or error.status in (400, 410, 504)
            raise
        except Silent as error:  # a server may make all of an answer before it sends any
            self._in_pages = True
            raise ConnectionFailed(str(error)) from error
        await self.handler.list_finished()
        self.version = version
        self.synced = True
        self.unlisted = False
        self._in_pages = False
        logger.log(log.V(1), "Listed %s at version %s", self.path, version)

    async def _receive(self, query: dict[str, str | int]) -> ListMeta:
        """One answer, handed over while it comes."""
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
                self._in_pages = True  # unless it comes to its end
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
        """Around what raises where the answer is no list."""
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
        async with aclosing(watch(self.client, self.path, query, idle_timeout=IDLE_SECONDS)) as batches:
            async for batch in batches:
                await self._hand_over(batch)
                self._recovered()

    async def _hand_over(self, batch: list[WatchFrame]) -> None:
        """Pass a batch on; an ERROR in it is raised after what came before it."""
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
