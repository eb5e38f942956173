"""Probe a sample of Nodes on the path of Pod traffic, and report lasting loss."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.config.modes import modes
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.probing.peers import peer_addresses, sample
from agent.core.providers import ConnectivityProvider, EgressProvider
from agent.datapath.openflow import packetins
from agent.datapath.pipeline.cookies import Category
from agent.features.nodeprobes.findings import Failure, describe
from agent.features.nodeprobes.flows import probe_flows
from agent.features.nodeprobes.history import SILENT, WINDOW
from agent.features.nodeprobes.prober import Prober, Target
from agent.features.nodeprobes.responders import Responders
from agent.net.traffic import Path, keyed_families, path_to, tunnels_egress_replies
from apis.antrea.connectivity import NodePath, Report, State
from runtime import health, metrics, version
from runtime.clustersize import period_factor
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

PERIOD = 3.0  # seconds between rounds; also the timeout of a probe
SETTLE = 2.0  # seconds for the routes and keys of a new Node

_PROBED = metrics.define(
    "gauge",
    "antrea_agent_probed_nodes",
    "The Nodes in the agent's sample, by the worst result of their IP families. The state is `reachable`, "
    "`lossy`, `unreachable` or `unknown`.",
    "state",
)


class NodeProbes(Feature, ConnectivityProvider, Collector):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        programmer = agent.switch.programmer
        self._enabled = not agent.node.traffic_mode.chained
        self._modes = modes(agent.settings)
        self._prober = Prober(programmer)
        self._responders = Responders(agent.kube)
        self._egress = agent.find(EgressProvider) if tunnels_egress_replies(agent.node) else None
        self._gateways: list[Target] = []
        self._sample: list[Target] = []  # those, and Egress IPs
        self._paths: dict[Target, Path] = {}  # those that are probed
        self.metric_collectors = [self]
        if self._enabled:
            flows = probe_flows(programmer.builder(Category.NODE_PROBES), agent.node)
            programmer.set_flows("node-probes", list(flows))
            agent.switch.packet_ins.on_arrival(packetins.Category.NODE_PROBE, self._prober.receive)

    def start(self, supervisor: Supervisor) -> None:
        if self._enabled:
            peers = ReconcileLoop("node-probe-peers", self._choose_peers, debounce=SETTLE)
            self.agent.nodes.on_change(peers.trigger)
            supervisor.start("node-probe-peers", peers.run)
            supervisor.start("node-probe-responders", self._responders.queue.run)
            supervisor.start("node-probes", self._probe)

    async def _choose_peers(self) -> None:
        own, nodes = self.agent.node, dict(self.agent.nodes.known or {})
        if (local := nodes.get(own.name)) is None:
            return
        ready = (node.remote(local) for node in nodes.values() if not node.not_ready)
        names = await sample(own.name, (peer.name for peer in ready if peer and not peer.unmoved))
        self._gateways = [Target(*each) for each in peer_addresses(own, (nodes[name] for name in names))]
        await self._update_sample()

    async def _update_sample(self) -> None:
        egress_ips = await self._choose_egress_ips()
        self._sample = [*self._gateways, *egress_ips]
        self._responders.set_nodes({target.node for target in self._sample})

    async def _choose_egress_ips(self) -> list[Target]:
        """Return a sample of the Egress IPs that local Pods reach through the tunnel."""
        own, nodes, targets = self.agent.node, self.agent.nodes, {}
        families, keyed = {ip.version for ip in own.gateway_ips}, keyed_families(own)
        for ip, name in self._egress.remote_ips().items() if self._egress else ():
            node = (nodes.known or {}).get(name)
            end = nodes.tunnel_end(name) if ip.version in keyed else ip
            if node and not node.not_ready and end and ip.version in families:
                targets[str(ip)] = Target(name, ip, end)
        return [targets[key] for key in await sample(own.name, targets)]

    async def _probe(self) -> None:
        while True:
            await self._update_sample()
            self._paths = {target: path for target in self._sample if (path := self._path(target))}
            self._prober.start_round(self._paths)
            await asyncio.sleep(PERIOD)
            if self._prober.finish_round():
                self._check_for_rollbacks()

    def _path(self, target: Target) -> Path | None:
        """Return the path to a target, or None if no reply can be expected."""
        peer = self.agent.nodes.installed.get(target.node)
        if peer is None or not self._responders.answers(target.node, target.ip.version):
            return None
        if target.tunnel_end is not None:
            return Path.TUNNEL
        cidr = next((cidr for cidr in peer.pod_cidrs if target.ip in cidr), None)
        return None if cidr is None else path_to(self.agent.node, peer, cidr)

    def _check_for_rollbacks(self) -> None:
        """Ask whether a silent peer still answers probes: before it is reported, and then periodically."""
        period = WINDOW * period_factor(self.agent.nodes.cluster_size())
        for target, history in self._prober.histories.items():
            if history.lossy_rounds % period == SILENT:
                self._responders.queue.add(target.node)

    def findings(self) -> Iterable[health.Finding]:
        failures = (
            Failure(target.node, target.ip.version, state, path, _egress_ip(target))
            for target, path in self._paths.items()
            if (state := self._prober.state(target)).is_failure
        )
        return describe(self.agent.node.name, self.agent.settings.config, failures)

    def connectivity_report(self) -> Report:
        if not self._enabled:
            return Report(version.FULL, modes=self._modes)
        versions = tuple(ip.version for ip in self.agent.node.gateway_ips)
        paths = (
            NodePath(each.node, each.ip.version, self._prober.state(each), _egress_ip(each))
            for each in self._sample
        )
        return Report(version.FULL, versions, tuple(paths), self._modes)

    def collect(self) -> Iterable[Metric]:
        paths = sorted(self.connectivity_report().paths, key=lambda path: list(State).index(path.state))
        worst = list({path.node: path.state for path in paths}.values())
        yield _PROBED.samples((state.value, worst.count(state)) for state in State)

    def describe(self) -> Iterable[Metric]:
        return ()


def _egress_ip(target: Target) -> str:
    return "" if target.tunnel_end is None else str(target.ip)
