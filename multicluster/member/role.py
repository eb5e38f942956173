"""Join and leave a ClusterSet as its object comes and goes, and run the member's components in between."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from client.errors import ApiError
from client.resources import CLUSTER_SETS
from client.rest import RestClient
from multicluster.config import MultiClusterConfig
from multicluster.context import Component, Context
from multicluster.member.cleanup import delete_imported_objects
from multicluster.member.connection import Connect, Connection, Membership
from multicluster.member.connectivity import Connectivity
from multicluster.member.context import Member
from multicluster.member.identities import IdentityExports, IdentityImports
from multicluster.member.policies import PolicyImports
from multicluster.store import reconcile_loop, work_queue
from runtime import log
from runtime.tasks import Supervisor

logger = log.get(__name__)

COMPONENTS: tuple[Callable[[Member], Component], ...] = (
    Connectivity,
    IdentityExports,
    IdentityImports,
    PolicyImports,
)

SECOND_CLEANUP_SECONDS = 2.0  # a cancelled write may still reach the API server after the first cleanup


async def run_member(
    kube: RestClient, namespace: str, config: MultiClusterConfig, connect: Connect = RestClient
) -> None:
    context = Context(kube, namespace, config)
    await context.run([_Lifecycle(context, connect)])


class _Lifecycle:
    def __init__(self, context: Context, connect: Connect) -> None:
        self._context = context
        self._connect = connect
        self._sets = context.store(CLUSTER_SETS, "ClusterSet", context.namespace)
        self._loop = reconcile_loop("mc-membership", self._reconcile)
        self._withdrawals = work_queue("mc-leave", self._withdraw, workers=1)
        self._former: dict[tuple[str, ...], Connection] = {}  # memberships that the leader still lists
        self._connection: Connection | None = None
        self._tasks = Supervisor()
        self._needs_cleanup = False
        self._sets.on_change(self._loop.trigger_now)

    async def run(self) -> None:
        await self._sets.wait_synced()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._loop.run())
                group.create_task(self._withdrawals.run())
        finally:
            await self._tasks.close()

    async def _reconcile(self) -> float | None:
        sets = [each.document() for each in self._sets.objects.values() if not each.deleting]
        oldest = min(sets, key=lambda each: each["metadata"]["creationTimestamp"], default=None)
        desired, old = Membership.of(oldest) if oldest else None, self._connection
        if old and oldest and old.membership == desired:
            if not oldest.get("status"):  # the object was replaced by an equal one
                old.loop.trigger_now()
            return None
        if old:
            await self._tasks.close()
            self._connection = None
            if not desired or desired.identity != old.membership.identity:
                logger.info("Leaving the ClusterSet %s", old.membership.cluster_set)
                self._needs_cleanup = True
                self._former[old.membership.identity] = old
                self._withdrawals.add(old.membership.identity)
        if self._needs_cleanup or not desired:
            await delete_imported_objects(self._context.kube, self._context.namespace)
            self._needs_cleanup = False
        if desired:
            self._join(desired)
        return SECOND_CLEANUP_SECONDS if old else None

    def _join(self, membership: Membership) -> None:
        kube, namespace = self._context.kube, self._context.namespace
        self._former.pop(membership.identity, None)
        self._connection = connection = Connection(kube, namespace, self._sets, membership, self._connect)

        async def run_components() -> None:
            member = Member(kube, namespace, self._context.config, connection)
            await member.run([build(member) for build in COMPONENTS])

        self._tasks = Supervisor("mc-member")
        self._tasks.on_close("the leader's client", connection.client.close)
        self._tasks.start("announce", connection.loop.run)
        self._tasks.start("components", run_components)

    async def _withdraw(self, identity: tuple[str, ...]) -> None:
        if (connection := self._former.get(identity)) is None:
            return
        try:
            await connection.withdraw()
        except ApiError as error:
            if error.status not in (401, 403):
                raise
            logger.warning(
                "Cannot delete this cluster's MemberClusterAnnounce; do so in the leader: %s", error
            )
        if self._former.get(identity) is connection:
            del self._former[identity]
