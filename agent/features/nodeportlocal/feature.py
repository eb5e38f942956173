"""The NodePortLocal agent feature, which maps Node ports to ports of local Pods."""

from __future__ import annotations

import asyncio
import logging

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import NodePortProvider
from agent.features.nodeportlocal.announcer import Announcer
from agent.features.nodeportlocal.connections import ConntrackCleaner
from agent.features.nodeportlocal.controller import NodePortLocal as Controller
from agent.features.nodeportlocal.objects import Pod, read_pod, read_service
from agent.features.nodeportlocal.rules import TABLE
from agent.host import nft
from agent.host.hostwatch import HostSubscription
from client.informer import Informer
from client.reflector import Reflector
from client.resources import PODS
from client.rest import RestClient
from compat.deprecation import warn_renamed
from runtime import log
from runtime.backoff import Backoff
from runtime.tasks import Supervisor

logger = log.get(__name__)


class NodePortLocal(Feature, NodePortProvider):
    gates = ("NodePortLocal",)
    host_tables = (TABLE,)
    controller: Controller | None = None  # set by ``start``

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return bool(settings.config.node_port_local.ports(settings.gates))

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        pods = Informer("Pod", read_pod)
        agent.local_pods.add(pods)
        try:
            await clean_up(agent.kube, pods)
        finally:
            agent.local_pods.remove(pods)

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._services = Informer("Service", read_service)
        agent.services.service_watch.add(self._services)

    def start(self, supervisor: Supervisor) -> None:
        kube, settings, watch = self.agent.kube, self.agent.settings, self.agent.host.watch
        own = supervisor.child("node-port-local")
        pods = Informer("Pod", read_pod)
        self.agent.local_pods.add(pods)
        announcer, table = Announcer(kube, pods), nft.Table(TABLE)
        ports = settings.config.node_port_local.ports(settings.gates)
        self.controller = controller = Controller(
            settings.node_name,
            ports,
            self._services,
            pods,
            self.agent.nodes,
            table,
            announcer,
            ConntrackCleaner(ports, self.agent.conntrack),
        )
        watch.follow(HostSubscription(controller.wake, tables=(table,)))
        own.start("watch", watch.start)
        own.start("controller", controller.run)
        own.start("announcer", announcer.run)

    def service_name(self, protocol: int, pod_ip: bytes, node_port: int) -> str:
        return self.controller.service_name(protocol, pod_ip, node_port) if self.controller else ""


async def clean_up(kube: RestClient, pods: Informer[Pod]) -> None:
    """Remove the NodePortLocal rules and the annotations of this Node's Pods, retrying until done."""
    backoff, level = Backoff(initial=1.0, maximum=60.0), logging.WARNING
    while True:
        try:
            await nft.Table(TABLE).remove()
            break
        except (nft.NftError, OSError, TimeoutError) as error:
            logger.log(level, "Failed to remove the unused nftables table %s: %s", TABLE, error)
            level = log.V(2)  # once is enough for a feature that is off
            await backoff.wait()
    announcer = Announcer(kube, pods)
    announcer.want({})
    async with asyncio.TaskGroup() as tasks:
        writer = tasks.create_task(announcer.run())
        await announcer.complete.wait()
        writer.cancel()


async def remove(kube: RestClient, node: str) -> None:
    """Deprecated: run ``clean_up`` with a watch of its own."""
    pods, reflector = pods_of(kube, node)
    async with asyncio.TaskGroup() as tasks:
        watch = tasks.create_task(reflector.run())
        await clean_up(kube, pods)
        watch.cancel()


def pods_of(kube: RestClient, node: str) -> tuple[Informer[Pod], Reflector]:
    warn_renamed(f"{__name__}.pods_of", "Agent.local_pods")
    pods = Informer("Pod", read_pod)
    return pods, Reflector(kube, PODS.path(), pods, field_selector=f"spec.nodeName={node}")
