"""Expose the agent's state to antctl, kubectl, the kubelet and Prometheus."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import ConnectivityProvider, PathMTUProvider, SupportBundleProvider
from agent.datapath.node_ovs_info import port_uuid, transport_info
from agent.features.localapi.bundles import support_bundles
from agent.features.localapi.info import AgentInfo, InfoWriter, Sources
from agent.features.localapi.ovsflows import OVSFlows
from agent.features.localapi.ovstracing import OVSTracing
from agent.features.localapi.packetpath import packet_path
from agent.features.localapi.paths import LocalPaths
from agent.features.localapi.tracedpeers import PeerFinder
from apis.antrea.sourcenat import SourceNAT
from apiserver.diagnostics.endpoint import SupportBundleEndpoint
from apiserver.diagnostics.paths import register_diagnostics
from runtime.health import Finding
from runtime.tasks import Supervisor


class LocalAPI(Feature, SupportBundleProvider):
    """Registers the local API's handlers and writes AntreaAgentInfo. ``bundles`` builds support bundles."""

    on_external_nodes = True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        settings, switch, node = agent.settings, agent.switch, agent.node
        value, server = settings.config, agent.api.api
        programmer, bridge = switch.programmer, switch.bridge
        self._transport: dict[str, Any] = {}
        self._info = AgentInfo(
            Sources(
                node=node,
                pod_name=settings.pod_name,
                namespace=settings.namespace,
                bridge=value.ovs_bridge,
                api_port=value.api_port,
                interfaces=agent.interfaces,
                policies=agent.policies,
                ovs_version=switch.version,
                transport=self._transport,
                flow_counts=programmer.table_counts,
                openflow_connected=lambda: programmer.connected,
                node_ports=value.node_port_local.ports(settings.gates),
                conditions=agent.conditions,
            )
        )
        paths = LocalPaths(
            self._info,
            agent.interfaces,
            lambda name: port_uuid(switch.database, name),
            agent.policies,
            settings.gates,
        )
        flows = OVSFlows(
            value.ovs_bridge,
            bridge.management_socket,
            programmer,
            agent.interfaces,
            agent.policies,
            switch.policies,
            lambda: {port.name: port.ofport for port in bridge.ports()},
            switch.services,
        )
        peers = PeerFinder(node, agent.interfaces, bridge, agent.kube)
        tracing = OVSTracing(value.ovs_bridge, Path(value.ovs_run_dir), node, peers)
        self.api_handlers = {**paths.answers, "/ovsflows": flows.answer, "/ovstracing": tracing.answer}
        self.bundles = support_bundles(
            self._info, paths, agent.policies.cache, bridge.management_socket, settings.audit_log
        )
        agent.supervisor.on_close("the support bundle", self.bundles.close)
        server.register(SupportBundleEndpoint(self.bundles))
        register_diagnostics(server, with_metrics=value.metrics)
        server.health.add(
            "ovs", lambda: None if programmer.connected else "no OpenFlow connection", ready=False
        )

    async def restore(self) -> None:
        node = self.agent.node
        self._transport |= await self.agent.host.run(
            lambda ipr: transport_info(ipr, node.transport_ips, node.gateway_name)
        )

    def findings(self) -> list[Finding]:
        return self._info.findings()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("api-certificate", self.agent.api.renew_certificate)
        if self.agent.node.external:  # it reports in the status of its ExternalNode
            return
        node = self.agent.node
        nat = SourceNAT(
            None if node.traffic_mode.chained else not node.no_snat,
            node.egress,
            tuple(map(str, self.agent.settings.egress_exempt)),
            node.egress_only_drops,
        )
        path = packet_path(self.agent.settings, node)
        agent = self.agent
        mtu, local = agent.find(PathMTUProvider), agent.local_addresses
        probes = agent.find(ConnectivityProvider)
        writer = InfoWriter(
            agent.kube, self._info, node.name, lambda: agent.api.certificate, nat, path, mtu, local, probes
        )
        supervisor.start("agent-info", writer.run)
