"""Cache the objects of one resource that the user may read, and the reason if some are missing."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import msgspec

from client.errors import ApiError, ConnectionFailed, Silent
from client.informer import KeyedInformer, tuple_key
from client.reflector import Reflector
from client.resources import Resource
from client.rest import RestClient, Stream
from client.watch import WatchFrame
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError

Key = tuple[str, str]  # namespace, name
OVERDUE = 3.0  # seconds without a watch after which what is known no longer counts as live


class Changes:
    """Notifies all waiting tasks of the next change."""

    def __init__(self) -> None:
        self._next = asyncio.Event()

    def next(self) -> asyncio.Event:
        return self._next

    def tell(self) -> None:
        self._next.set()
        self._next = asyncio.Event()


class Watched:
    """Watches a resource cluster-wide, or in ``namespaces`` while that is forbidden."""

    def __init__(
        self,
        resource: Resource,
        changes: Changes,
        decode: Callable[[Any], Any] = msgspec.json.decode,
        namespaces: Sequence[str] = (),
        **selectors: Any,
    ) -> None:
        self.resource = resource
        self.changes = changes
        self.decode = decode
        self.namespaces = namespaces
        self.selectors = selectors
        self.informer: KeyedInformer[Key, Any] = KeyedInformer(resource.full_name, decode, tuple_key)
        self.informer.on_object(self._changed)
        self.objects = self.informer.objects
        self.version = 0
        self.on_change: Callable[[Key, Any], None] = lambda key, value: None
        self._scopes: list[_Scope] = []  # the whole cluster first

    @property
    def loaded(self) -> bool:
        return bool(self._scopes) and all(scope.loaded for scope in self._scopes)

    @property
    def restricted(self) -> bool:
        """Whether there may be objects that the user does not see."""
        return any(scope.forbidden for scope in self._scopes)

    @property
    def forbidden(self) -> bool:
        """Whether the user is forbidden to read this resource in every watched Namespace."""
        return self.loaded and all(scope.forbidden for scope in self._scopes)

    @property
    def problem(self) -> str:
        return next((each.problem for each in self._scopes if each.problem and not each.forbidden), "")

    def values(self) -> list[Any]:
        return [self.objects[key] for key in sorted(self.objects)]

    def put(self, key: Key, value: Any) -> None:
        """Store an object, or delete it if the value is None."""
        self.informer.put(key, value)

    def _changed(self, key: Key, _old: Any, value: Any) -> None:
        self.version += 1
        self.on_change(key, value)
        self.changes.tell()

    async def run(self, rest: RestClient) -> None:
        whole = _Scope(self, rest, "")
        async with asyncio.TaskGroup() as group:
            group.create_task(whole.run())
            while True:
                self._scopes = [whole]
                await whole.refused.wait()
                self._scopes += [_Scope(self, rest, name) for name in self.namespaces]
                tasks = [group.create_task(scope.run()) for scope in self._scopes[1:]]
                while whole.forbidden:
                    await self.changes.next().wait()
                for task in tasks:
                    task.cancel()


class _Forbidden(Exception):
    """Stops a reflector after a 403, which it would otherwise retry too soon."""


class _Scope(RestClient):
    """The watch of one Namespace, or all (""). It also wraps the reflector's client, to see each failure."""

    def __init__(self, watched: Watched, rest: RestClient, namespace: str) -> None:
        super().__init__(rest.endpoint)
        self._watched = watched
        self._rest = rest
        self._namespace = namespace
        self._listed: set[Key] = set()
        self._backoff = Backoff(initial=0.5)
        self.loaded = False
        self.refused = asyncio.Event()
        self.problem = ""

    @property
    def forbidden(self) -> bool:
        return self.refused.is_set()

    async def run(self) -> None:
        watched, patience = self._watched, Backoff(initial=5, maximum=300)
        path = watched.resource.path(namespace=self._namespace)
        while True:
            try:
                await Reflector(
                    self, path, self, optional=True, backoff=self._backoff, **watched.selectors
                ).run()
            except _Forbidden:
                self.refused.set()
                kept = () if self._namespace else watched.namespaces
                self._listed = {key for key in watched.objects if key[0] in kept}
                await self.list_finished()
            await patience.wait()

    @asynccontextmanager
    async def stream(self, path: str, **options: Any) -> AsyncIterator[Stream]:
        overdue = asyncio.get_running_loop().call_later(OVERDUE, self._overdue)
        try:
            async with self._rest.stream(path, **options) as stream:
                overdue.cancel()
                self.refused.clear()
                self._note("")
                yield stream
        except ApiError as error:
            if error.status == 403:
                raise _Forbidden from error
            if error.status == 401:
                self._note("It refuses your credentials: log in again, then restart antctl ui.")
            else:
                self._note("" if error.status in (404, 410) else error.message)
            raise
        except Silent:
            raise
        except (ConnectionFailed, ConfigurationError) as error:
            self._note(str(error))
            raise ConnectionFailed(str(error)) from error
        finally:
            overdue.cancel()

    def _overdue(self) -> None:
        if self.loaded and not self.problem:
            self._note(f"{self.endpoint.url} has not answered yet.")

    def _note(self, problem: str) -> None:
        self._backoff.maximum = 3 if problem else 60  # an outage ends sooner than a kind gets installed
        if bool(problem) != bool(self.problem):
            self._backoff.reset()
        if problem != self.problem:
            self.problem = problem
            self._watched.changes.tell()

    async def list_started(self) -> None:
        self._listed = set()

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        self._listed.update(map(self._watched.informer.update, items))
        await asyncio.sleep(0)

    async def list_finished(self) -> None:
        for key in self._watched.objects.keys() - self._listed:
            if self._namespace in ("", key[0]):
                self._watched.put(key, None)
        self.loaded = True
        self._watched.changes.tell()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        await self._watched.informer.events(events)
