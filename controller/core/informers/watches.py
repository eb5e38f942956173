"""Share one watch per Kubernetes resource among all its consumers.

watches.compute(TIERS, codec.TIERS, apply)     # feed each update into the computation
watches.also(TIERS, callback)                  # then pass it to another subscriber
watches.add(table)                             # maintain a cache
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from apis.kubernetes.codec import Codec
from apis.kubernetes.protobuf import ListCodec
from client.reflector import Advance, Handler, Reflector
from client.resources import Resource
from client.rest import RestClient
from client.sharedwatch import FanOutHandler
from controller.core.informers.inputs import Input, Key, Queue
from controller.core.informers.tables import Table
from runtime.backoff import Backoff

Apply = Callable[[Key, Any], None]
"""Receives an object's new state, or None for a deletion."""

# Retry interval for a missing resource, whose CRD may be installed later.
MISSING_SECONDS = 10.0

AnyTable = TypeVar("AnyTable", bound=Table[Any])


class Watches:
    """Registers the controller's Kubernetes watches, one for each resource, and their consumers.

    The batch processor reads ``queue``, ``inputs`` and ``applications``.
    """

    def __init__(self) -> None:
        self.queue = Queue()
        self.inputs: dict[str, Input] = {}
        self.applications: dict[str, Apply] = {}
        self.tables: list[Table[Any]] = []
        self._followed: dict[Resource, _Consumers] = {}

    def add(self, table: AnyTable) -> AnyTable:
        self.tables.append(table)
        self._of(table.resource).tables.append(table)
        return table

    def compute(
        self,
        resource: Resource,
        codec: Codec[Any],
        apply: Apply,
        *,
        lists: ListCodec[Any] | None = None,
        required: bool = False,
    ) -> None:
        """Feed a resource into the computation, which starts once all such resources are listed.

        ``lists`` decodes lists as protobuf, which is cheaper. ``required`` means that every cluster serves
        it.
        """
        name = name_of(resource)
        self.inputs[name] = Input(name, codec.kind, codec.object, self.queue)
        self.applications[name] = apply
        followed = self._of(resource)
        followed.input, followed.lists, followed.required = self.inputs[name], lists, required

    def also(self, resource: Resource, apply: Apply) -> None:
        """Subscribe ``apply`` to the updates of a resource that the policy computation accepts.

        Does nothing if the computation does not watch the resource.
        """
        name = name_of(resource)
        if name in self.applications:
            self.applications[name] = _both(self.applications[name], apply)

    def on_advance(self, resource: Resource, listener: Callable[[Advance], None]) -> None:
        """Call ``listener`` whenever all of a resource's changes up to some version are queued."""
        self._of(resource).on_advance = listener

    def reflectors(self, client: RestClient) -> dict[str, Reflector]:
        """Return a reflector per resource name, for the caller to run."""
        return {
            name_of(resource): followed.reflector(client, resource)
            for resource, followed in self._followed.items()
        }

    def _of(self, resource: Resource) -> _Consumers:
        return self._followed.setdefault(resource, _Consumers())


class _Consumers:
    """The consumers of one resource."""

    def __init__(self) -> None:
        self.tables: list[Table[Any]] = []
        self.input: Input | None = None
        self.lists: ListCodec[Any] | None = None
        self.required = False
        self.on_advance: Callable[[Advance], None] | None = None

    def reflector(self, client: RestClient, resource: Resource) -> Reflector:
        handlers: list[Handler] = [table.input for table in self.tables]
        if self.input is not None:
            handlers.append(self.input)
        reflector = Reflector(
            client,
            resource.path(),
            FanOutHandler(handlers),
            take_messages=None if self.tables else self._take_messages(),
            backoff=None if self.required else Backoff(initial=0.1, maximum=MISSING_SECONDS, reset_after=20),
            optional=not self.required,
            definition=resource.definition,
        )
        reflector.on_advance = self.on_advance
        for table in self.tables:
            table.followed(reflector)
        return reflector

    def _take_messages(self) -> Callable[[bytes], Awaitable[None]] | None:
        lists, handler = self.lists, self.input
        if lists is None or handler is None:
            return None

        async def take(part: bytes) -> None:
            await handler.list_values(lists.objects(part))

        return take


def name_of(resource: Resource) -> str:
    """Return the kubectl name. Antrea's resources include the group, as networkpolicies is ambiguous."""
    return resource.full_name if resource.group.endswith("antrea.io") else resource.plural


def _both(first: Apply, second: Apply) -> Apply:
    def apply(key: Key, value: Any) -> None:
        first(key, value)
        second(key, value)

    return apply
