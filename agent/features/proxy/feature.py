"""The AntreaProxy agent feature, which load-balances Service traffic."""

from __future__ import annotations

from ipaddress import ip_network

from agent.config import Settings
from agent.config.proxy import bind_address
from agent.core.conntrack.entries import Entry
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import ServiceProxy
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.proxy import failed_endpoints
from agent.features.proxy.connections import ServiceConnections
from agent.features.proxy.controller import ProxyController
from agent.features.proxy.health import HealthServers
from agent.features.proxy.host import HostServices, remove_host_services
from agent.features.proxy.hosttable import TABLE as HOST_TABLE
from agent.features.proxy.metrics import ProxyCollector
from agent.features.proxy.options import Options
from agent.features.proxy.service_flows import ServiceFlows
from agent.net.model import IPAddress, ServiceName
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop


class AntreaProxy(Feature, ServiceProxy):
    gates = (
        "AntreaProxy",
        "CleanupStaleUDPSvcConntrack",
        "EndpointSlice",
        "LoadBalancerModeDSR",
        "PreferSameTrafficDistribution",
        "ServiceTrafficDistribution",
        "TopologyAwareHints",
    )
    starts_early = True

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.antrea_proxy.balances(settings.gates)

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        await remove_host_services(agent.host, agent.node.gateway_name)

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        node, switch, watches = agent.node, agent.switch, agent.services
        assert isinstance(switch.services, ServiceFlows), "the switch has them when the proxy is enabled"
        self._flows = switch.services
        self._flows.install_static()
        options = Options.of(agent.settings, node)
        self._host = host = _host(agent) if options.proxy_all else None
        self._connections = ServiceConnections(
            agent.conntrack,
            watches.endpoints.of,
            lambda: host.redirected if host is not None else (),
            node.gateway_ips,
            of_ended_services=agent.settings.gates.enabled("CleanupStaleUDPSvcConntrack"),
            journal=agent.settings.run_dir / failed_endpoints.FILE,
            pod_ips=lambda: (ip for interface in agent.interfaces for ip in interface.ips),
        )
        watches.endpoints.on_object(self._connections.note_slice)
        self.host_tables = (HOST_TABLE,) if options.proxy_all else ()
        self._controller = ProxyController(
            node.name,
            options,
            watches.services,
            watches.endpoints,
            agent.nodes,
            self._flows,
            switch.programmer,
            host=self._host,
            connections=self._connections,
        )
        self.metric_collectors = [ProxyCollector(self._controller.ports, watches, options.versions)]
        self._commits = ReconcileLoop(
            "dsr-exceptions", self._commit, expected=(ProgrammerError,), at_start=False
        )
        if node.dsr:
            self._flows.set_host_addresses(agent.local_addresses.assigned)
            agent.local_addresses.on_change(self._note_host_addresses)

    def _note_host_addresses(self) -> None:
        self._flows.set_host_addresses(self.agent.local_addresses.assigned)
        self._commits.trigger()

    async def _commit(self) -> None:
        await self._controller.synced.wait()
        await self.agent.switch.programmer.commit()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.on_close("failed-endpoints", self._connections.failed.close)
        supervisor.start("proxy", self._controller.run)
        if self.agent.node.dsr:
            supervisor.start("dsr-exceptions", self._commits.run)
        if self._host is not None:
            supervisor.start("proxy-host", self._host.run)
        else:
            supervisor.start("no-proxy-host", lambda: self.clean_up_disabled(self.agent))

    async def wait_synced(self) -> None:
        await self._controller.synced.wait()

    def drop_stale_state(self) -> None:
        self._flows.forget_unknown()

    def service_of(self, entry: Entry) -> tuple[ServiceName | None, bool]:
        return self._connections.service_of(entry)


def _host(agent: Agent) -> HostServices:
    """Build the component that redirects host and external Service traffic into OVS (``proxyAll``)."""
    node, nodes, watches = agent.node, agent.nodes, agent.services
    proxy = agent.settings.config.antrea_proxy
    networks = [ip_network(text, strict=False) for text in proxy.node_port_addresses]

    def eligible() -> bool:
        own = (nodes.known or {}).get(node.name)
        return own is None or not own.leaving

    def untouched() -> list[IPAddress]:
        """Return the Node and control plane IPs. Redirecting one for a Service could cut the agent off."""
        of_nodes = [ip for one in (nodes.known or {}).values() for ip in (*one.node_ips, *one.transport_ips)]
        return of_nodes + watches.control_plane_endpoints(agent.settings.namespace)

    health = None
    if not proxy.disable_service_health_check_server:
        health = HealthServers(
            bind_address(proxy.service_health_check_server_bind_address),
            eligible=eligible,
            listens_at=lambda ip: not networks or any(ip in network for network in networks),
        )
    return HostServices(
        agent.host,
        node,
        health=health,
        node_port_addresses=networks,
        untouched=untouched,
        cluster_ips=watches.cluster_ips,
        conntrack=agent.conntrack,
        api_server=watches.api_server(),
    )
