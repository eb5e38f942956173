"""Assemble the flow exporter, and poll conntrack while at least one destination is configured."""

from __future__ import annotations

import asyncio
import ipaddress
import time
from contextlib import suppress
from typing import Any

from agent.core.context import Agent
from agent.core.providers import BridgingProvider, EgressProvider, NodePortProvider, UsedEgress
from agent.datapath.openflow import packetins
from agent.datapath.openflow.connection import OpenFlowError
from agent.datapath.pipeline.client import ProgrammerError
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.packet_in_flows import DENIED_METER, meter
from agent.datapath.pipeline.unixctl import UnixctlError
from agent.features.flowexport import flows, metrics, targets
from agent.features.flowexport.checkpoint import Checkpoint, CheckpointFile
from agent.features.flowexport.counters import Counters
from agent.features.flowexport.denied import Denied
from agent.features.flowexport.describing import Describer
from agent.features.flowexport.destination import Destination
from agent.features.flowexport.dns_copies import DNSCopies
from agent.features.flowexport.domain_names import DomainNames
from agent.features.flowexport.history import Pods, Rules
from agent.features.flowexport.http.listener import Listener
from agent.features.flowexport.http.mirror import Mirror
from agent.features.flowexport.http.requests import Requests
from agent.features.flowexport.kernel import KernelConntrack
from agent.features.flowexport.lookups import Lookups
from agent.features.flowexport.places import AddressClassifier
from agent.features.flowexport.tracker import Tracker
from agent.features.flowexport.userspace import UserspaceConntrack
from client.informer import Informer
from client.reflector import Reflector
from client.resources import FLOW_EXPORTER_DESTINATIONS
from runtime import health, log
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for

logger = log.get(__name__)

CONFIGURED = "flowCollectorAddr"  # the name of that destination; no object can have it
PATIENCE = 10.0  # seconds for which the last agent's flows are kept while the API does not answer
EGRESS_TIMEOUT = 5.0  # seconds for which the first poll waits for the names of Egresses
SLOW_POLL = 30.0  # seconds that a poll may take to find the last connections of a deleted Pod


class Exporter:
    def __init__(self, agent: Agent) -> None:
        node, switch = agent.node, agent.switch
        self._agent, self._section = agent, agent.settings.config.flow_exporter
        self._programmer = switch.programmer
        self._losses, self._lookups = metrics.Losses(), Lookups()
        pods, rules = Pods(), Rules(switch.ids.items())
        self._places = AddressClassifier(node, agent.settings.pod_cidrs)
        if bridging := agent.find(BridgingProvider):
            self._places.is_pool_ip = bridging.is_pool_ip
        agent.interfaces.subscribe(pods.follow)
        agent.services.services.on_object(self._places.follow_service)
        switch.policies.on_rule = rules.follow
        self._nodes_changed = asyncio.Event()
        agent.nodes.on_change(self._nodes_changed.set)
        self._node_port_local = agent.find(NodePortProvider)
        egress = agent.find(EgressProvider)
        self._egresses = egress.egresses if egress is not None else None

        domains = DomainNames(retention=self._section.poll + SLOW_POLL)
        self._dns_copies = self._copy_dns(domains) if self._section.domain_names else None
        describer = Describer(
            node.name,
            pods,
            self._places,
            self._lookups.find,
            self._egress,
            self._local_service,
            domains.at,
            self._egresses.by_number if self._egresses else lambda _: None,
        )
        self._tracker = Tracker(describer, rules)
        self._denied = Denied(self._tracker, self._programmer.layout, self._losses)
        self._tracker.denied = self._denied.known
        switch.packet_ins.on(packetins.Category.DENIED, self._denied.handle)
        self._counters = Counters(self._programmer, self._section.max_counted_connections)
        self._conntrack: KernelConntrack | UserspaceConntrack = (
            UserspaceConntrack(self._tracker, self._programmer.restoration.control, self._counters)
            if node.userspace_datapath
            else KernelConntrack(self._tracker, self._lookups, self._losses)
        )
        self._requests: Requests | None = None

        self._dialer = targets.Dialer(agent.kube, agent.services, node.name)
        self._configured = {CONFIGURED: targets.configured(self._section)} if self._section.enable else {}
        self._objects = Informer("FlowExporterDestination", targets.read_destination)
        self._tables: list[Informer[Any]] = [self._objects]
        self._running: dict[str, tuple[Destination, asyncio.Task[None]]] = {}
        self._wake = asyncio.Event()
        self._objects.on_change(self._want)
        self._complaint = ""
        self.outage = health.Outage()
        self._first_poll = True
        if node.meters:
            self._programmer.want_meter("flow-export", meter(DENIED_METER, switch.packet_ins.rate))
        self._want()

    def _copy_dns(self, domains: DomainNames) -> DNSCopies | None:
        agent, meters = self._agent, self._agent.switch.policies.namespace_meters
        if meters is None or not agent.node.meters:
            logger.warning(
                "Ignoring flowExporter.domainNames: the datapath has no meters to limit the copies of DNS "
                "responses. Upgrade the Node's kernel"
            )
            return None
        return DNSCopies(domains, self._programmer, meters, agent.switch.packet_ins, agent.interfaces)

    def start(self, supervisor: Supervisor) -> None:
        path = FLOW_EXPORTER_DESTINATIONS.path()
        supervisor.start("destinations", Reflector(self._agent.kube, path, self._objects, optional=True).run)
        supervisor.start("polls", lambda: self._run(supervisor))
        if self._dns_copies is not None:
            supervisor.start("dns-copies", self._dns_copies.run)
        if self._agent.settings.gates.enabled("L7FlowExporter"):
            self._start_http(supervisor)

    def _start_http(self, supervisor: Supervisor) -> None:
        agent = self._agent
        mirror, self._requests = (
            Mirror(self._programmer, agent.interfaces),
            Requests(self._tracker, self._losses),
        )
        self._tables += mirror.pods, mirror.namespaces
        agent.local_pods.add(mirror.pods)
        agent.namespaces.add(mirror.namespaces)
        supervisor.start("mirror", mirror.run)
        supervisor.start("suricata", Listener(agent, mirror.needed, self._requests.take, self._losses).run)

    async def known(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE):
                for table in self._tables:
                    await table.wait_synced()

    def _want(self) -> None:
        node, on = self._agent.node, bool(self._configured or self._objects.objects)
        build = self._programmer.builder(Category.FLOW_EXPORT)
        waking = () if node.userspace_datapath else flows.waking(build)
        self._programmer.set_flows("flow-export", [*flows.static(build, node.meters, on), *waking])
        self._counters.want(on and node.userspace_datapath)
        self._wake.set()

    async def _run(self, supervisor: Supervisor) -> None:
        self._wake.set()
        while self._agent.nodes.known is None or not self._agent.services.services.synced:
            await asyncio.sleep(0.1)
        await self.known()  # a destination that missed the first poll could not resume
        self._nodes_changed.set()
        while True:
            began = time.monotonic()
            if self._nodes_changed.is_set():
                self._nodes_changed.clear()
                await self._places.set_nodes(list((self._agent.nodes.known or {}).values()))
            if self._wake.is_set():
                self._wake.clear()
                await self._follow(supervisor)
            if self._running:
                await self._poll()
                taken = time.monotonic() - began  # polls get half of the time at most
                await asyncio.sleep(max(self._section.poll - taken, taken))
            else:
                self.outage.update(None)
                await self._conntrack.forget()
                self._lookups.close()
                await self._wake.wait()
                self._tracker.since = time.monotonic()

    async def _follow(self, supervisor: Supervisor) -> None:
        wanted = self._configured | self._objects.objects
        changed: dict[str, Destination] = {}
        for name, (destination, task) in list(self._running.items()):
            if wanted.get(name) != destination.target:
                del self._running[name]
                task.cancel()
                await asyncio.wait([task])
                if name in wanted:
                    destination.redirect(wanted[name])
                    changed[name] = destination
                else:
                    destination.give_up()
                    await asyncio.to_thread(CheckpointFile(self._agent.settings.run_dir, name).remove)
        for name in wanted.keys() - self._running.keys():
            target = wanted[name]
            logger.info(
                "Flows for %s go to %s, port %d, by %s", name, target.host, target.port, target.protocol
            )
            destination = changed.get(name) or await self._resume(name, target)
            destination.backlog.living = self._conntrack.known
            self._running[name] = destination, supervisor.start("destination", destination.run)
        self._tracker.backlogs = [destination.backlog for destination, _ in self._running.values()]
        await self._programmer.commit()

    async def _resume(self, name: str, target: targets.Target) -> Destination:
        """Create a destination that continues from the previous agent's checkpoint, if there is one."""
        file = CheckpointFile(self._agent.settings.run_dir, name)
        dialer, poll = self._dialer, self._section.poll
        destination = Destination(name, target, dialer.connect, poll, self._losses, file, dialer.has_moved)
        destination.backlog.previous = await asyncio.to_thread(file.load)
        return destination

    async def _poll(self) -> None:
        if self._first_poll and self._egresses is not None:
            with suppress(TimeoutError):  # the timeout of caught_up would also stop new Pods from waiting
                await wait_for(self._egresses.caught_up(PATIENCE), EGRESS_TIMEOUT)
        self._first_poll = False
        self._tracker.begin_poll()
        try:
            with metrics.POLL.time():
                await self._conntrack.poll()
            self._complaint = ""
            self.outage.update(None)
            for backlog in self._tracker.backlogs:
                backlog.previous = Checkpoint()
        except (OSError, UnixctlError, ProgrammerError, OpenFlowError) as error:
            if str(error) != self._complaint:
                logger.warning("Failed to poll conntrack for flow export: %s", error)
            self._complaint = str(error)
            cause = f"Connections cannot be read for flow export: {error}."
            self.outage.update(health.Finding("flow-export", cause, severity=health.Severity.WARNING))
        if self._requests is not None:
            await self._requests.join()
        await self._denied.expire()
        await self._denied.update_domain_names()
        metrics.OURS.set(len(self._conntrack.known))
        metrics.DENIED.set(len(self._denied.known))
        self._losses.log_pending()
        for destination, _ in self._running.values():
            destination.polled(self._tracker.now)

    def _local_service(self, protocol: int, pod_ip: bytes, node_port: int) -> str:
        provider = self._node_port_local
        return provider.service_name(protocol, pod_ip, node_port) if provider else ""

    def _egress(self, source: bytes, destination: bytes) -> UsedEgress | None:
        pod, outside = ipaddress.ip_address(source), ipaddress.ip_address(destination)
        return self._egresses.used_by(pod, 0, outside) if self._egresses else None
