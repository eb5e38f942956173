"""Build the components that all features share, including those that need code from a feature."""

from __future__ import annotations

from dataclasses import replace

from agent.config import Settings
from agent.core.api.server import LocalServer
from agent.core.api.startup_status import StartupStatus
from agent.core.connection import ControllerConnection, FixedController, Locator
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.conntrack.resets import Resets
from agent.core.conntrack.sctp import UserspaceTableWithSCTP
from agent.core.context import Agent
from agent.core.interfaces import InterfaceStore
from agent.core.knowncontroller import KnownController
from agent.core.nodepolicies.enforcement import TABLE, NodePolicies, remove_table
from agent.core.nodepolicies.exceptions import boot_exemptions, exceptions
from agent.core.nodepolicies.saved import SavedPolicies
from agent.core.nodes.annotation import TransportAnnotation
from agent.core.nodes.bootstrap import NodeBootstrap, node_settings
from agent.core.nodes.controller import NodeController
from agent.core.nodes.ownnode import OwnNode
from agent.core.nodes.requirements import check_kernel, check_switch, has_fib
from agent.core.policies.capabilities import NodeCapabilities
from agent.core.policies.controller import PolicyController
from agent.core.policies.disk import PolicyDisk
from agent.core.services.watches import ServiceWatches
from agent.datapath.node_ovs_info import OVSVersion
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database
from agent.datapath.pipeline.cookies import ROUND_FILE
from agent.datapath.switch import BaseSwitch
from agent.datapath.underlay import Underlay
from agent.features.encryption.guard import guard_new_tunnels
from agent.features.proxy.service_flows import ServiceFlows
from agent.host.netlink import Netlink
from agent.host.nft_protection import protect_tables
from agent.net.model import NodeConfig
from agent.net.tunnels import Tunnels
from client import kubeconfig
from client.controller import ControllerLocator
from client.rest import RestClient
from runtime import version
from runtime.tasks import Supervisor

_POLICIES = "networkpolicy"  # in the run directory


class Switch(BaseSwitch):
    """The integration bridge, with AntreaProxy's flows for Services."""

    def _create_service_flows(self, node: NodeConfig) -> ServiceFlows:
        return ServiceFlows(self.programmer, node, self.groups)


async def build_agent(supervisor: Supervisor, settings: Settings) -> Agent:
    """Build and return the shared components. Waits until the Node and Open vSwitch are ready."""
    value = settings.config
    settings.run_dir.mkdir(mode=0o755, parents=True, exist_ok=True)
    kube = await _kubernetes(supervisor, settings)
    saved = await _load_node_policies(supervisor, settings, kube.endpoint.url)
    controller = await _controller(supervisor, settings, kube)
    api = LocalServer(kube, settings.token_file, settings.apply_tls, settings.tls_key_type)
    waiting = StartupStatus(
        api, value.api_address or ("127.0.0.1" if settings.external else None), value.api_port
    )
    preparation = NodeBootstrap(settings, kube, waiting)
    host = Netlink()

    def rewrite_tables() -> None:
        saved.rewrite()
        host.watch.rewrite_tables()

    if value.protect_nftables:
        await protect_tables(supervisor, settings.run_dir, settings.cni_socket, rewrite_tables)
    facts = None
    if not settings.external:
        facts = await preparation.own_node()
        await check_kernel(settings)
        if settings.encryption != "none":
            tunnels = Tunnels(value.tunnel_type, value.tunnel_port)
            await guard_new_tunnels(settings.encryption, tunnels, value.host_gateway)
    database = Database(value.ovs_run_dir)
    supervisor.on_close("the connection to OVSDB", database.close)
    await database.connect()
    bridge = OVSBridge(database, value.ovs_bridge, datapath_type=value.ovs_datapath_type)
    if facts is None:
        from agent.features.externalnode.prepare import prepare_machine

        await check_kernel(settings)
        node = await prepare_machine(settings, bridge, waiting)
    else:
        node = replace(await preparation.prepare(facts, bridge, host), nft_fib=await has_fib())
    ovs_version = OVSVersion(database)
    await ovs_version.ask()
    check_switch(ovs_version())
    has_run = (settings.run_dir / ROUND_FILE).exists()
    switch = Switch(settings, node, database, bridge, ovs_version)
    supervisor.on_close("the OpenFlow connection", switch.programmer.stop)
    await bridge.remember_round(switch.programmer.round)

    underlay = None
    if node.userspace_datapath and node.tunnel_ofport:
        underlay = Underlay(node, database, host, value.tunnel_type, value.tunnel_port)
    interfaces = InterfaceStore()
    nodes = _nodes(settings, kube, node, switch, host, underlay, interfaces)
    kube.cluster_size = nodes.cluster_size
    policies, rules = _policies(settings, node, controller, switch, interfaces, nodes, saved)
    agent = Agent(
        settings=settings,
        supervisor=supervisor,
        kube=kube,
        controller=controller,
        api=api,
        waiting=waiting,
        host=host,
        node=node,
        switch=switch,
        underlay=underlay,
        interfaces=interfaces,
        nodes=nodes,
        services=ServiceWatches(
            kube,
            all_endpoints=node.proxy or node.bgp,
            service_cidrs=settings.service_cidrs,
        ),
        policies=policies,
        rules=rules,
        first_start=not (has_run or policies.disk.has_state),
        conntrack=_conntrack(switch, interfaces),
    )
    supervisor.on_close("the local API", api.close)
    supervisor.start("local-pods", agent.local_pods.run)
    supervisor.start("namespaces", agent.namespaces.run)
    if not settings.external:
        await agent.local_addresses.refresh()
        supervisor.start("local-addresses", agent.local_addresses.run)
        agent.own_node = OwnNode(
            node_settings(settings, bridge),
            settings.run_dir,
            node,
            kube,
            nodes,
            host,
            supervisor.request_restart,
        )
        agent.local_addresses.on_change(agent.own_node.loop.trigger_now)
    return agent


async def _kubernetes(supervisor: Supervisor, settings: Settings) -> RestClient:
    value = settings.config
    endpoint = await kubeconfig.load(
        value.client_connection.kubeconfig or None, server=value.kube_api_server_override or None
    )
    kube = RestClient(endpoint, user_agent=f"antrea-agent/{version.FULL}")
    supervisor.on_close("the connections to the Kubernetes API", kube.close)
    return kube


async def _load_node_policies(supervisor: Supervisor, settings: Settings, api_url: str) -> SavedPolicies:
    """Enforce the saved Node policies. This needs neither the Kubernetes API nor OVS."""
    saved = SavedPolicies(settings.state_dir, TABLE, boot_exemptions(settings, api_url))
    if not settings.gates.enabled("NodeNetworkPolicy"):
        if await saved.discard():
            await remove_table()  # the host may have loaded it, and it may block the Kubernetes API
    else:
        await saved.guard(supervisor, has_booted=not PolicyDisk(settings.run_dir / _POLICIES).has_state)
    return saved


async def _controller(supervisor: Supervisor, settings: Settings, kube: RestClient) -> ControllerConnection:
    value = settings.config
    locator: Locator
    if value.antrea_client_connection.kubeconfig:
        locator = FixedController(await kubeconfig.load(value.antrea_client_connection.kubeconfig))
    else:
        locator = ControllerLocator(
            kube,
            kube.endpoint.headers,
            namespace=settings.namespace,
            override=value.controller_address,
            memory=KnownController(settings.run_dir / "controller.json", settings.namespace),
        )
    connection = ControllerConnection(locator, lambda: kube.cluster_size())  # which is set later
    supervisor.on_close("the connections to antrea-controller", connection.close)
    return connection


def _conntrack(switch: Switch, interfaces: InterfaceStore) -> ConntrackReconciler:
    programmer = switch.programmer
    table = UserspaceTableWithSCTP(programmer) if programmer.node.userspace_datapath else None
    resets = Resets(programmer, switch.packet_ins, interfaces)
    reconciler = ConntrackReconciler(table, resets, programmer.wait_enforced)
    reconciler.starting = True
    switch.when_back("the conntrack scan", reconciler.on_ovs_restart)
    return reconciler


def _nodes(
    settings: Settings,
    kube: RestClient,
    node: NodeConfig,
    switch: Switch,
    host: Netlink,
    underlay: Underlay | None,
    interfaces: InterfaceStore,
) -> NodeController:
    elsewhere = settings.config.transport_interface or settings.config.transport_interface_cidrs
    return NodeController(
        node,
        switch.pods,
        switch.programmer,
        host,
        underlay,
        TransportAnnotation(kube, node.transport_ips if elsewhere else ()),
        interfaces if node.traffic_mode.chained else None,
    )


def _policies(
    settings: Settings,
    node: NodeConfig,
    controller: ControllerConnection,
    switch: Switch,
    interfaces: InterfaceStore,
    nodes: NodeController,
    saved: SavedPolicies,
) -> tuple[PolicyController, NodePolicies]:
    value, of_nodes = settings.config, settings.gates.enabled("NodeNetworkPolicy")
    rules = NodePolicies(
        switch.policies,
        switch.programmer.commit,
        switch.policies.failures,
        known=lambda: policies.disk.has_state or policies.synced.is_set(),
        enabled=of_nodes,
        exceptions=exceptions(value, node.traffic_mode, node.egress),
        saved=saved,
    )
    policies = PolicyController(
        node=node.name,
        directory=settings.run_dir / _POLICIES,
        connect=controller.connect,
        reuse=controller.current,
        avoid=controller.failed,
        several=lambda: controller.several,
        cluster_size=nodes.cluster_size,
        heartbeat_timeout=value.heartbeat_seconds,
        flows=rules,
        commit=rules.commit,
        interfaces=interfaces,
        families=frozenset(ip.version for ip in node.gateway_ips),
        refused=rules.failures,
        minimum_ttl=value.fqdn_cache_min_ttl,
        abilities=NodeCapabilities(services=node.proxy, node_ports=node.proxy_all, nodes=of_nodes),
        limits=value.namespace_limits,
    )
    switch.policies.whole = policies.reconciler.whole
    switch.policies.on_failures = policies.reconsider
    return policies, rules
