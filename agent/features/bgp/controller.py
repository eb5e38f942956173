"""Reconcile BIRD's configuration with the Node's effective BGPPolicy."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from itertools import chain

from agent.core.context import Agent
from agent.core.problems import Problem, ProblemReporter
from agent.core.providers import EgressProvider, ServiceProxy
from agent.core.services import exclusion
from agent.features.bgp import birdconfig
from agent.features.bgp.bird import Bird, BirdError
from agent.features.bgp.draining import RoleFinder, Roles
from agent.features.bgp.peering import SECRET, Passwords, Peering, read_passwords
from agent.features.bgp.policy import (
    Advertisements,
    Node,
    Policy,
    advertise_egress,
    effective_policy,
    read_node,
    read_policy,
)
from agent.features.bgp.routes import (
    CLUSTER_IP,
    EGRESS_IP,
    POD_CIDR,
    Route,
    ServiceRoutes,
    host_route,
    is_routable,
)
from agent.features.bgp.sessions import SessionMonitor
from agent.net.wellknown import BIRD_CONFIG
from client.informer import Informer
from client.reflector import Reflector
from client.resources import BGP_POLICIES, SECRETS
from runtime.backoff import Backoff
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

RESYNC = 60.0  # seconds between checks that the file still exists
BIRD_START = 1.0  # seconds for the speaker's container to start BIRD


class BGPController:
    """Changes nothing until its inputs are synced, so that a restart withdraws no route."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._bird = Bird(agent.settings.run_dir / BIRD_CONFIG)
        self.synced = False
        self.peering: Peering | None = None  # None if no policy selects the Node
        self.routes: list[Route] = []
        self.sessions = SessionMonitor(self._bird, agent.kube, agent.node.name)
        self._stale = True  # whether the configuration must be rendered again
        self._loaded = b""  # the configuration that BIRD has confirmed
        self._loop = ReconcileLoop(
            "bgp",
            self._reconcile,
            expected=(BirdError, OSError),
            backoff=Backoff(0.2, 5),
            resync=RESYNC,
            cooldown=0.02,
        )
        self._policies: Informer[Policy] = Informer("BGPPolicy", read_policy)
        self._secret: Informer[Passwords] = Informer("Secret", read_passwords)
        for source in (self._policies, self._secret, agent.nodes):
            source.on_change(self._invalidate)
        self._role_finder: RoleFinder | None = None
        self._roles: Roles = {}
        self._policies.on_change(self._policies_changed)
        self._problems = ProblemReporter(
            agent.kube, agent.node.name, "bgp-problems", BGP_POLICIES.api_version, "BGPPolicy"
        )
        self._services = ServiceRoutes(agent.services, agent.node.name, self._loop.trigger)
        provider = agent.find(EgressProvider)
        self._egress_ips = provider.local_ips if provider else None
        if self._egress_ips is not None:
            self._egress_ips.on_change(self._invalidate)

    def start(self, supervisor: Supervisor) -> None:
        kube = self._agent.kube
        secrets = SECRETS.path(namespace=self._agent.settings.namespace)
        watches = {
            "bgp-policies": Reflector(kube, BGP_POLICIES.path(), self._policies),
            "bgp-passwords": Reflector(kube, secrets, self._secret, field_selector=f"metadata.name={SECRET}"),
        }
        for name, reflector in watches.items():
            supervisor.start(name, reflector.run)
        supervisor.start("bgp", self._run)
        supervisor.start("bgp-problems", self._problems.run)
        self.sessions.start(supervisor)

    async def _run(self) -> None:
        if proxy := self._agent.find(ServiceProxy):  # attract no traffic before it can be served
            await proxy.wait_synced()
        await self._loop.run()

    def _invalidate(self) -> None:
        self._stale = True
        self._loop.trigger_now()

    def _policies_changed(self) -> None:
        self._role_finder = None
        if self._egress_ips is not None:
            # All policies count, because the label change that moves an IP can also deselect this Node.
            self._egress_ips.may_be_advertised = advertise_egress(self._policies.objects.values())

    async def _reconcile(self) -> float | None:
        inputs = self._policies, self._secret, self._services
        if not all(each.synced for each in inputs) or self._agent.nodes.known is None:
            return None
        stale, self._stale = self._stale, False
        local = self._agent.node
        own = self._agent.nodes.known.get(local.name)
        node = read_node(own.summary) if own else None
        if node is None or (policy := effective_policy(self._policies.objects.values(), node)) is None:
            await self._stop_bird()
            return None
        advertised = policy.spec.advertisements
        if advertised.egress is not None and self._egress_ips and self._egress_ips.names is None:
            return None
        stale |= await self._update_services(node, policy, stale)
        if not stale and self._loaded and self._bird.config.exists():
            return None
        passwords: Passwords = next(iter(self._secret.objects.values()), {})
        peering = Peering(policy, node, passwords, local.transport_ips, local.transport_subnets)
        routes = await asyncio.to_thread(
            _merge,
            list(self._node_routes(advertised)),
            chain.from_iterable(self._services.by_service.values()),
            await self._reserved_ips(peering),
        )
        self._publish(peering, routes)
        return await self._configure_bird(await asyncio.to_thread(birdconfig.render, peering, routes))

    async def _update_services(self, node: Node, policy: Policy, stale: bool) -> bool:
        """Update the Service routes and their Events. Return whether a route has changed."""
        name, known = node.metadata.name, self._agent.nodes.known or {}
        if stale:
            self._role_finder = self._role_finder or RoleFinder(self._policies.objects.values())
            self._roles = await asyncio.to_thread(self._role_finder.roles, node, policy, list(known.values()))
        drain, ip_types = policy.spec.drain_on_taints, policy.spec.advertisements.service.ip_types
        if drain is not None and node.is_draining(drain):  # an explicit setting applies even to the last Node
            ip_types = frozenset()
        changed = await self._services.update(ip_types, self._roles)
        notes = [exclusion.stranded(name, service) for service in self._services.stranded]
        if self._services.by_service and any(role.label_ignored for role in self._roles.values()):
            notes.append(exclusion.ignored(name))
        self._problems.update({Problem(policy.metadata.name, policy.metadata.uid, *each) for each in notes})
        return changed

    def _node_routes(self, advertised: Advertisements) -> Iterator[Route]:
        if advertised.pod is not None:
            for cidr in self._agent.node.pod_cidrs:
                if is_routable(cidr.network_address):
                    yield Route(cidr.version, POD_CIDR, cidr.network_address.packed, str(cidr))
        if advertised.egress is not None and self._egress_ips:
            for ip, name in (self._egress_ips.names or {}).items():
                if is_routable(ip):
                    yield host_route(ip, EGRESS_IP, name)

    async def _reserved_ips(self, peering: Peering) -> set[bytes]:
        """Return the addresses of peers, the control plane and Nodes, which no Service may divert."""
        reserved = {session.address.packed for session in peering.sessions.values()}
        reserved.update(
            ip.packed for ip in self._agent.services.control_plane(self._agent.settings.namespace)
        )
        async for node in paced(list((self._agent.nodes.known or {}).values())):
            reserved.update(ip.packed for ip in (*node.node_ips, *node.transport_ips, *node.external_ips))
        return reserved

    def _publish(self, peering: Peering | None, routes: list[Route]) -> None:
        self.synced, self.peering, self.routes = True, peering, routes
        self.sessions.set_peering(peering)

    async def _configure_bird(self, content: bytes) -> float | None:
        """Write and load the configuration. If BIRD has yet to start, return when to confirm it."""
        existed = self._bird.config.exists()
        if existed and content == self._loaded:
            return None
        self._loaded = b""
        await asyncio.to_thread(self._bird.write_config, content)
        if not existed:
            return BIRD_START
        await self._bird.command("configure")
        self._loaded = content
        return None

    async def _stop_bird(self) -> None:
        self._publish(None, [])
        self._problems.update(frozenset())
        self._bird.config.unlink(missing_ok=True)
        await self._services.update(frozenset())


def _merge(own: Iterable[Route], services: Iterable[Route], reserved: set[bytes]) -> list[Route]:
    """Return the routes in order, each prefix once, without Service routes to reserved addresses."""
    by_prefix: dict[str, Route] = {}
    allowed = (route for route in services if route.type == CLUSTER_IP or route.packed not in reserved)
    for route in sorted(chain(own, allowed)):
        by_prefix.setdefault(route.prefix, route)
    return list(by_prefix.values())
