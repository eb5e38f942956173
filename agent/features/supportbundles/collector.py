"""Watch this Node's SupportBundleCollections, upload a bundle for each, and report the result.

Each collection is served once; the result is cached and repeated if a new controller asks again. Only a
DELETED event ends a collection, because a starting controller may not have synced yet.
"""

from __future__ import annotations

import asyncio
import base64
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import aclosing
from typing import Any

import msgspec

from agent.features.supportbundles import sftp
from apis.kubernetes.meta import ObjectMeta
from apiserver.diagnostics.archive import Archive
from client.errors import ApiError, ConnectionFailed
from client.resources import CP_SUPPORT_BUNDLE_COLLECTIONS as COLLECTIONS
from client.rest import RestClient
from client.watch import error_of, watch
from runtime import log
from runtime.backoff import Backoff
from runtime.durations import duration

logger = log.get(__name__)

ATTEMPTS = 5  # to reach the file server (Antrea v2.7)
REMEMBERED = 100  # maximum cached results


class _FileServer(msgspec.Struct, rename="camel"):
    url: str = ""
    host_public_key: str = ""


class _Basic(msgspec.Struct):
    username: str = ""
    password: str = ""


class _Authentication(msgspec.Struct, rename="camel"):
    basic_authentication: _Basic | None = None


class BundleRequest(msgspec.Struct, rename="camel"):
    """A SupportBundleCollection of controlplane.antrea.io."""

    metadata: ObjectMeta
    since_time: str = ""
    file_server: _FileServer = msgspec.field(default_factory=_FileServer)
    authentication: _Authentication = msgspec.field(default_factory=_Authentication)


_decode = msgspec.json.Decoder(BundleRequest).decode

Make = Callable[[float, threading.Event], Awaitable[Archive]]
"""A function that builds a support bundle archive, such as ``SupportBundles.make``."""


class Collector:
    """Serves SupportBundleCollections. ``connect`` returns a controller client or raises ConnectionFailed."""

    def __init__(self, node: str, connect: Callable[[], Awaitable[RestClient]], make: Make) -> None:
        self._node = node
        self._connect = connect
        self._make = make
        self._outcomes: dict[str, str] = {}  # by uid: why there is no bundle, or nothing
        self._tasks: dict[str, asyncio.Task[None]] = {}  # by uid

    async def run(self) -> None:
        """Watch and serve collections until cancelled, reconnecting with backoff."""
        backoff, complaint = Backoff(initial=1, maximum=60, reset_after=60), ""
        try:
            while True:
                try:
                    await self._follow(await self._connect())
                    complaint = ""
                except (ApiError, ConnectionFailed, msgspec.MsgspecError) as error:
                    if str(error) != complaint:
                        logger.log(log.V(1), "Failed to watch SupportBundleCollections: %s", error)
                    complaint = str(error)
                await backoff.wait()
        finally:
            tasks = list(self._tasks.values())
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _follow(self, client: RestClient) -> None:
        """Handle the events of one watch request until it ends."""
        query = {"watch": "1", "fieldSelector": f"nodeName={self._node}"}
        async with aclosing(watch(client, COLLECTIONS.path(), query)) as batches:
            async for batch in batches:
                for event in batch:
                    if event.type == "ERROR":
                        raise error_of(event, COLLECTIONS.path())
                    if event.type == "DELETED":
                        self._forget(_decode(event.object).metadata.uid)
                    elif event.type == "ADDED":
                        self._serve(_decode(event.object))

    def _forget(self, uid: str) -> None:
        self._outcomes.pop(uid, None)
        task = self._tasks.pop(uid, None)
        if task is not None:
            task.cancel()

    def _serve(self, wanted: BundleRequest) -> None:
        uid = wanted.metadata.uid
        if uid not in self._tasks:
            self._begin(uid, self._work(wanted))

    def _begin(self, uid: str, work: Coroutine[Any, Any, None]) -> None:
        task = self._tasks[uid] = asyncio.create_task(work, name="support-bundle-collection")

        def done(_: object) -> None:
            if self._tasks.get(uid) is task:
                del self._tasks[uid]
            if not task.cancelled() and task.exception() is not None:
                logger.error("Failed to process a SupportBundleCollection", exc_info=task.exception())

        task.add_done_callback(done)

    async def _work(self, wanted: BundleRequest) -> None:
        uid, name = wanted.metadata.uid, wanted.metadata.name
        if uid not in self._outcomes:
            if len(self._outcomes) >= REMEMBERED:
                del self._outcomes[next(iter(self._outcomes))]
            try:
                await self._deliver(wanted)
            except Exception as error:  # any failure is reported in the collection's status
                self._outcomes[uid] = str(error) or type(error).__name__
                logger.warning("No support bundle for SupportBundleCollection %s: %s", name, error)
            else:
                self._outcomes[uid] = ""
                logger.info("The support bundle for SupportBundleCollection %s has been sent", name)
        await self._report(name, self._outcomes[uid])

    async def _deliver(self, wanted: BundleRequest) -> None:
        """Build the bundle and upload it. Raises Refused, Unreachable, ValueError or OSError."""
        basic = wanted.authentication.basic_authentication
        if basic is None:
            raise sftp.Refused(
                "the file server needs authType BasicAuthentication: a user name and a password"
            )
        server = sftp.FileServer(
            wanted.file_server.url,
            base64.b64decode(wanted.file_server.host_public_key),
            basic.username,
            basic.password,
        )
        sftp.address(server.url)  # validate before building the bundle
        oldest = time.time() - duration(wanted.since_time) if wanted.since_time else 0.0
        abandoned = threading.Event()
        try:
            archive = await self._make(oldest, abandoned)
        finally:
            abandoned.set()
        with archive.file:
            await _upload(server, f"{self._node.rpartition('/')[2]}_{wanted.metadata.name}.tar.gz", archive)

    async def _report(self, name: str, error: str) -> None:
        """Report the result to the controller, retrying until it succeeds."""
        node = {"nodeName": self._node, "nodeType": "Node", "completed": not error, "error": error}
        namespace, _, machine = self._node.rpartition("/")
        if namespace:
            node |= {"nodeName": machine, "nodeNamespace": namespace, "nodeType": "ExternalNode"}
        body = {
            "apiVersion": COLLECTIONS.api_version,
            "kind": "SupportBundleCollectionStatus",
            "metadata": {"name": name},
            "nodes": [node],
        }
        backoff = Backoff(initial=1, maximum=60)
        while True:
            try:
                client = await self._connect()
                await client.create(COLLECTIONS.path(name, subresource="status"), body)
                return
            except (ApiError, ConnectionFailed) as failure:
                logger.log(log.V(1), "Cannot report on SupportBundleCollection %s: %s", name, failure)
            await backoff.wait()


async def _upload(server: sftp.FileServer, name: str, archive: Archive) -> None:
    """Upload with jittered retries: many Nodes may connect at once, and SSH servers limit pending logins."""
    backoff = Backoff(initial=5, maximum=60)
    for _ in range(ATTEMPTS - 1):
        try:
            await sftp.upload(server, name, archive)
            return
        except sftp.Unreachable as error:
            logger.info("The support bundle cannot be sent yet: %s", error)
        await backoff.wait()
    await sftp.upload(server, name, archive)
