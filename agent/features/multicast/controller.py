"""Connect the multicast components, and reconcile the flows with local and remote memberships."""

from __future__ import annotations

import asyncio
import math
import time
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path

from agent.config.limits import SHARED_RESOURCES
from agent.core.context import Agent
from agent.core.interfaces import InterfaceChange
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.packetins import Category
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.client import ProgrammerError
from agent.features.multicast import igmp, peers, state
from agent.features.multicast.filters import Filter, socket_filters
from agent.features.multicast.flows import MAX_NODES, MulticastFlows, igmp_meter
from agent.features.multicast.host import HostForwarding
from agent.features.multicast.ingress_warning import IngressWarning
from agent.features.multicast.members import Members, Membership
from agent.features.multicast.querier import Querier
from agent.features.multicast.statistics import Statistics
from runtime import log
from runtime.health import Severity
from runtime.pace import paced
from runtime.quota import QuotaExceeded
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)


class MulticastController:
    def __init__(self, agent: Agent, directory: Path) -> None:
        self._agent = agent
        self._programmer = agent.switch.programmer
        self._path = directory / state.FILE
        self._flows = MulticastFlows(self._programmer)
        limit = agent.settings.config.namespace_limits.multicast_memberships
        self._members = Members(limit, self._local_group_changed)
        self._peer_members = peers.PeerMembers(self._group_changed)
        self._querier = Querier(agent, self._flows, self._members)
        self._warning = IngressWarning(agent, self._members)
        self._announcer = peers.Announcer(agent.node, self._members.by_group, self._flows.send_to_peers)
        self._host = HostForwarding(agent, directory, self._members.by_group, self._filters)
        self.policy = self._querier.policy
        self.statistics = Statistics(agent, self._flows, self._members)
        self._changed: set[int] = set()
        self._learning = False  # without stored state, installed flows stay until members have reported
        self._peers_synced = asyncio.Event()
        self._flow_loop = ReconcileLoop("multicast", self._sync, expected=(ProgrammerError,), cooldown=0.01)
        self._peer_loop = ReconcileLoop(
            "multicast-peers", self._sync_peers, resync=peers.REFRESH, cooldown=0.2, at_start=False
        )
        self._save_loop = ReconcileLoop(
            "multicast-state", self._save, expected=(OSError,), cooldown=0.2, severity=Severity.WARNING
        )
        self._programmer.set_flows("multicast", list(self._flows.static()))
        agent.nodes.on_change(self._peer_loop.trigger)
        SHARED_RESOURCES.track("multicast_memberships", self._members.quota.usage)

    async def restore(self) -> None:
        stored, now = await asyncio.to_thread(state.load, self._path), time.monotonic()
        self._learning = stored is None and self._path.parent.exists()
        stored = stored or state.State({}, {})
        self._agent.interfaces.subscribe(self._interface_changed)
        for pod in self._agent.interfaces:
            self._interface_changed(InterfaceChange(None, pod))
            filters = stored.filters.get(pod.container_id, {})
            with suppress(QuotaExceeded):  # the limit was lowered; the Pod's next report logs a warning
                for group, report_type in stored.pods.get(pod.container_id, {}).items():
                    sources, excluded = filters.get(group, (None, frozenset()))
                    self._members.join(pod, group, Membership(report_type, sources, now, excluded))
        if self._agent.node.traffic_mode.tunnels:
            async for peer, groups in paced(stored.peers.items()):
                for group in groups:
                    self._peer_members.join(peer, group, now)
        await self._declare_groups()
        self._agent.switch.packet_ins.on(Category.IGMP, self._handle)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("multicast", self._run)
        supervisor.start("multicast-peers", self._peer_loop.run)
        supervisor.start("multicast-announcements", self._announcer.loop.run)
        supervisor.start("multicast-state", self._save_loop.run)
        supervisor.start("multicast-groups", self.statistics.reports.run)
        supervisor.start("igmp-queries", self._querier.queue.run)
        supervisor.start("multicast-warnings", self._warning.loop.run)
        supervisor.start("multicast-events", self._warning.events.run)
        self._host.start(supervisor)

    async def wait_synced(self) -> None:
        """Wait for the responses to the first queries, because the stored state may be incomplete."""
        await self._peers_synced.wait()
        await self._wait_for_reports()
        await self._declare_groups()

    def resynchronize(self) -> None:
        """Request the reports that were lost while OVS was down."""
        self._querier.query_all()
        for peer in self._announcer.peers:
            self._announcer.synchronize(peer)

    async def _wait_for_reports(self) -> None:
        version = self._agent.settings.config.multicast.query_version
        await asyncio.sleep(1 + (igmp.V1_RESPONSE_TIME if version == 1 else igmp.RESPONSE_TIME))

    async def _run(self) -> None:
        if self._learning:
            await self._wait_for_reports()
        await self._flow_loop.run()

    def _handle(self, event: PacketIn) -> None:
        port, registers = event.registers()
        if r.PKT_SOURCE.read(registers) != r.FROM_TUNNEL:
            if (pod := self._agent.interfaces.by_ofport(port)) is not None:
                self._querier.handle(pod, event.packet)
            return
        peer = int.from_bytes(event.value(f.TUN_SRC) or b"")
        if peer not in self._announcer.peers:
            return
        message, now = igmp.parse(event.packet), time.monotonic()
        if message.type == igmp.QUERY:
            self._announcer.respond(peer)
        for record in message.records:
            if record.requests_traffic:
                self._peer_members.join(peer, record.group, now)
            else:
                self._peer_members.leave(peer, record.group)

    def _interface_changed(self, change: InterfaceChange) -> None:
        old, new, name = change.old, change.new, change.interface.name
        groups = list(self._members.by_interface.get(name, ()))
        if old is not None:
            self._programmer.remove_owner(f"multicast/port/{old.ofport}")
            if new is None or new.container_id != old.container_id:
                self._members.expire(name, math.inf)
        if new is not None and new.ofport > 0:
            owner = f"multicast/port/{new.ofport}"
            self._programmer.set_flows(owner, list(self._flows.pod(new)))
            if self._agent.node.meters:
                self._programmer.want_meter(owner, igmp_meter(new))
        self._changed.update(groups)
        self._querier.queue.add(name)
        self._flow_loop.trigger()

    def _filters(self, group: int) -> set[Filter]:
        return socket_filters(group, self._members.of_group(group))

    def _local_group_changed(self, group: int) -> None:
        if len(self._members.by_group.get(group, ())) <= 1:
            self._announcer.group_changed(group)
        self._host.groups_changed()
        self._group_changed(group)
        self.statistics.reports.trigger()
        self._warning.loop.trigger()

    def _group_changed(self, group: int) -> None:
        self._changed.add(group)
        self._flow_loop.trigger()
        self._save_loop.trigger()

    async def _sync(self) -> None:
        await self._declare_groups()
        await self._programmer.commit()

    async def _declare_groups(self) -> None:
        changed, self._changed = self._changed, set()
        if peers.ALL_GROUPS in changed:
            changed.update(self._peer_members.groups())
        async for group in paced(changed):
            pods = filter(None, map(self._agent.interfaces.get, self._members.by_group.get(group, ())))
            ports, nodes = [pod.ofport for pod in pods if pod.ofport > 0], self._peer_members.receivers(group)
            if len(nodes) > MAX_NODES:
                logger.error(
                    "Multicast group %s has members on %d Nodes, and tunnels reach only %d: use noEncap mode",
                    IPv4Address(group), len(nodes), MAX_NODES,
                )  # fmt: skip
            if flows := list(self._flows.group(group, ports, nodes)):
                self._programmer.set_flows(f"multicast/group/{group}", flows)
            else:
                self._programmer.remove_owner(f"multicast/group/{group}")

    async def _sync_peers(self) -> None:
        if self._agent.nodes.known is None:
            return
        nodes = await self._agent.nodes.peers() if self._agent.node.traffic_mode.tunnels else {}
        current: set[int] = set()
        async for node in paced(nodes.values()):
            for ip in node.transport_ips:
                if ip.version == 4:
                    current.add(int(ip))
                    flows = list(self._flows.peer((ip, *node.pod_cidrs)))
                    self._programmer.set_flows(f"multicast/peer/{int(ip)}", flows)
        previous, self._announcer.peers = self._announcer.peers, current
        self._peer_members.share = peers.MAX_MEMBERSHIPS // max(1, len(current))
        for peer in current - previous:
            self._announcer.synchronize(peer)
        for peer in previous - current:
            self._programmer.remove_owner(f"multicast/peer/{peer}")
        oldest = time.monotonic() - peers.TIMEOUT
        async for peer in paced(list(self._peer_members.by_peer)):
            await self._peer_members.expire(peer, oldest if peer in current else math.inf)
        self._flow_loop.trigger()
        self._peers_synced.set()

    async def _save(self) -> None:
        stored = state.State({}, {peer: list(groups) for peer, groups in self._peer_members.by_peer.items()})
        for pod in self._agent.interfaces:
            for group, each in self._members.by_interface.get(pod.name, {}).items():
                stored.pods.setdefault(pod.container_id, {})[group] = each.report_type
                if each.sources or each.excluded:
                    stored.filters.setdefault(pod.container_id, {})[group] = each.sources, each.excluded
        await asyncio.to_thread(state.save, self._path, stored)
