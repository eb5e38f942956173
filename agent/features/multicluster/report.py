"""Publish a gateway's WireGuard key, tunnel settings and probe results on its Gateway."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from agent.core.context import Agent
from agent.features.multicluster.model import Topology
from agent.features.multicluster.probes import Health, Target
from agent.net.wellknown import TUNNEL_PORTS
from apis.multicluster import details, names
from client.errors import ApiError, ConnectionFailed
from client.resources import GATEWAYS
from runtime.backoff import Backoff
from runtime.health import Severity
from runtime.workqueue import ReconcileLoop

REFRESH = 30.0  # seconds; each report is an event for every agent of the cluster


class Reporter:
    def __init__(self, agent: Agent, namespace: str) -> None:
        self.loop = ReconcileLoop(
            "multicluster-report",
            self._publish,
            expected=(ApiError, ConnectionFailed),
            backoff=Backoff(0.2, 5),
            cooldown=0.2,
            severity=Severity.WARNING,
        )
        self._agent = agent
        self._path = GATEWAYS.path(agent.node.name, namespace)
        self._topology = Topology(agent.node.name)
        self._health: Mapping[Target, Health] = {}
        self._key = ""
        self._summary: object = None

    def update(self, topology: Topology, health: Mapping[Target, Health], public_key: str) -> None:
        """Publish a report if more than round-trip times have changed."""
        self._topology, self._health, self._key = topology, health, public_key
        remote = {Target(gateway.tunnel_ip) for peer in topology.served_peers for gateway in peer.gateways}
        for target, each in health.items():
            each.reported = target in remote
        verdicts = [(peer.cluster_id, peer.gateway_ip, peer.reachable, peer.mtu) for peer in self._peers()]
        summary = topology.own, public_key, list(self._live_gateways()), verdicts
        if summary != self._summary:
            self._summary = summary
            self.loop.trigger_now()

    def _live_gateways(self) -> Iterator[str]:
        for gateway in self._topology.gateways:
            health = self._health.get(Target(gateway.internal_ip))
            if health is None or health.reachable or not health.known:
                yield gateway.name

    def _peers(self) -> Iterator[details.PeerReport]:
        for peer in self._topology.served_peers:
            for gateway in peer.gateways:
                if (health := self._health.get(Target(gateway.tunnel_ip))) and health.known:
                    milliseconds = round((health.round_trip or 0) * 1000, 2) if health.reachable else None
                    yield details.PeerReport(
                        peer.cluster_id, str(gateway.gateway_ip), health.reachable, milliseconds, health.mtu
                    )

    async def _publish(self) -> float | None:
        if self._topology.own is None:
            return None
        config = self._agent.settings.config
        usual_port = TUNNEL_PORTS.get(config.tunnel_type, 0)
        report = details.GatewayReport(
            tunnel_type=config.tunnel_type,
            tunnel_port=0 if config.tunnel_type == "gre" else config.tunnel_port or usual_port,
            mtu=self._agent.node.mtu,
            encryption="wireGuard" if config.multicluster.encrypted else "none",
            live_gateways=tuple(self._live_gateways())[: details.MAX_GATEWAYS],
            peers=tuple(self._peers())[: details.MAX_PEERS],
            time=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        )
        patch: dict[str, object] = {
            "metadata": {"annotations": {names.GATEWAY_REPORT: details.encode(report)}}
        }
        if self._key or not config.multicluster.encrypted:  # a starting agent has not read its key yet
            patch["wireGuard"] = {"publicKey": self._key} if self._key else None
        await self._agent.kube.patch(self._path, patch)
        return REFRESH
