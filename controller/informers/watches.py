"""What is followed of the Kubernetes API: one watch for each resource, however many need it.

watches.compute(TIERS, codec.TIERS, apply)     # each state of an object enters the computation
watches.also(TIERS, heard)                     # and is told to somebody else after that
watches.add(table)                             # what admission rules and others look up
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from apis.kubernetes.codec import Codec
from apis.kubernetes.protobuf import ListCodec
from client.reflector import Reflector
from client.resources import Resource
from client.rest import RestClient
from controller.informers.inputs import Input, Key, Queue, Several
from controller.informers.tables import Table
from runtime.backoff import Backoff

Apply = Callable[[Key, Any], None]
"""Takes the new state of an object, or None: its end."""

# A resource that is not there (its definition may be installed later) is asked for again this often.
MISSING_SECONDS = 10.0

AnyTable = TypeVar("AnyTable", bound=Table[Any])


class Watches:
    """``inputs`` and ``applications`` are for the pump, by the resource's name; ``queue`` leads there."""

    def __init__(self) -> None:
        self.queue = Queue()
        self.inputs: dict[str, Input] = {}
        self.applications: dict[str, Apply] = {}
        self.tables: list[Table[Any]] = []
        self._followed: dict[Resource, _Followed] = {}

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
        """The first state is computed once all of these resources are listed.

        ``lists`` reads them as protobuf, where that takes less. ``required``: every cluster has them."""
        name = name_of(resource)
        self.inputs[name] = Input(name, codec.kind, codec.object, self.queue)
        self.applications[name] = apply
        followed = self._of(resource)
        followed.input, followed.lists, followed.required = self.inputs[name], lists, required

    def also(self, resource: Resource, apply: Apply) -> None:
        """Tell of each state that the computation has taken; of none, where it does not need the resource."""
        name = name_of(resource)
        if name in self.applications:
            self.applications[name] = _both(self.applications[name], apply)

    def reflectors(self, client: RestClient) -> dict[str, Reflector]:
        """What keeps everything up to date, by the resource's name; the caller runs it."""
        return {
            name_of(resource): followed.reflector(client, resource)
            for resource, followed in self._followed.items()
        }

    def _of(self, resource: Resource) -> _Followed:
        return self._followed.setdefault(resource, _Followed())


class _Followed:
    """Who needs a resource."""

    def __init__(self) -> None:
        self.tables: list[Table[Any]] = []
        self.input: Input | None = None
        self.lists: ListCodec[Any] | None = None
        self.required = False

    def reflector(self, client: RestClient, resource: Resource) -> Reflector:
        handlers = [table.input for table in self.tables]
        if self.input is not None:
            handlers.append(self.input)
        [handler] = handlers if len(handlers) == 1 else [Several(handlers)]
        reflector = Reflector(
            client,
            resource.path(),
            handler,
            take_messages=None if self.tables else self._take_messages(),
            backoff=None if self.required else Backoff(initial=0.1, maximum=MISSING_SECONDS, reset_after=20),
            optional=not self.required,
            definition=resource.definition,
        )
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
    """As kubectl takes it; of Antrea's in full, because both have networkpolicies."""
    return resource.full_name if resource.group.endswith("antrea.io") else resource.plural


def _both(first: Apply, second: Apply) -> Apply:
    def apply(key: Key, value: Any) -> None:
        first(key, value)
        second(key, value)

    return apply
