"""What a member's components share. They are built again for each membership."""

from __future__ import annotations

import asyncio
from functools import cached_property

from client.resources import NAMESPACES, RESOURCE_EXPORTS, RESOURCE_IMPORTS
from client.rest import RestClient
from multicluster.config import MultiClusterConfig
from multicluster.context import Context
from multicluster.member.connection import Connection
from multicluster.store import Store


class Member(Context):
    """``exports`` and ``imports`` are the leader's objects. They keep their contents while it is away."""

    def __init__(
        self, kube: RestClient, namespace: str, config: MultiClusterConfig, connection: Connection
    ) -> None:
        super().__init__(kube, namespace, config)
        self.connection = connection
        self.cluster_id = connection.membership.cluster_id
        self.joining = asyncio.Event()  # no tunnel exists, and the first one waits for may_connect
        self.may_connect = asyncio.Event()  # replicated policies are realized on all Nodes
        self.leader = connection.client
        self.leader_namespace = connection.membership.leader_namespace
        self.exports = self.store(RESOURCE_EXPORTS, "ResourceExport", self.leader_namespace, self.leader)
        self.imports = self.store(RESOURCE_IMPORTS, "ResourceImport", self.leader_namespace, self.leader)

    @cached_property
    def namespaces(self) -> Store:
        return self.store(NAMESPACES, "Namespace")

    @property
    def synced(self) -> bool:
        """Whether the leader has accepted this member and listed its objects. Delete no import before."""
        return self.connection.joined.is_set() and self.exports.synced and self.imports.synced

    async def wait_synced(self) -> None:
        await self.connection.joined.wait()
        await self.exports.wait_synced()
        await self.imports.wait_synced()
