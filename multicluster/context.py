"""What the components of a role share. They ask for watches in their constructors, before any starts."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Protocol, TypeVar

import msgspec

from client.informer import Informer
from client.reflector import Reflector
from client.resources import Resource
from client.rest import RestClient
from multicluster.config import MultiClusterConfig
from multicluster.store import Store
from runtime.backoff import Backoff

T = TypeVar("T")


class Component(Protocol):
    async def run(self) -> None:
        """Wait for the caches that the component needs, then reconcile until cancelled."""


class Context:
    """``kube`` is the client of this cluster, and ``namespace`` the Namespace of the role's ClusterSet."""

    def __init__(self, kube: RestClient, namespace: str, config: MultiClusterConfig) -> None:
        self.kube = kube
        self.namespace = namespace
        self.config = config
        self._reflectors: list[Reflector] = []

    def store(
        self, resource: Resource, kind: str, namespace: str = "", client: RestClient | None = None
    ) -> Store:
        """Watch whole objects, by default in all Namespaces of this cluster."""
        store = Store(client or self.kube, resource, kind, namespace)
        self._watch(client or self.kube, resource.path(namespace=namespace), store)
        return store

    def cache(self, resource: Resource, read: Callable[[bytes | msgspec.Raw], T | None]) -> Informer[T]:
        """Watch a resource of this cluster, keeping only what ``read`` returns."""
        cache = Informer(resource.plural, read)
        self._watch(self.kube, resource.path(), cache)
        return cache

    def _watch(self, client: RestClient, path: str, cache: Informer[T]) -> None:
        self._reflectors.append(Reflector(client, path, cache, backoff=Backoff(0.1, 5, reset_after=20)))

    async def run(self, components: Iterable[Component]) -> None:
        """Run the components and the watches until cancelled."""
        everything: list[Component] = [*components, *self._reflectors]
        async with asyncio.TaskGroup() as group:
            for each in everything:
                group.create_task(each.run())
