"""What the features of the agent share: made once, in the order in which one part needs another."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TypeVar

from prometheus_client.registry import Collector

from agent.config import Settings
from agent.connection import ControllerConnection, FixedController, Locator
from agent.encryption.guard import Tunnels, guard_new_tunnels
from agent.facts import OVSVersion
from agent.interfaces import InterfaceStore
from agent.knowncontroller import KnownController
from agent.localapi.answers import Answer
from agent.localapi.server import LocalServer
from agent.localapi.waiting import Waiting
from agent.model import NodeConfig
from agent.nodepolicies.enforcement import NodePolicies
from agent.nodepolicies.exceptions import exceptions
from agent.nodes.annotation import TransportAnnotation
from agent.nodes.controller import NodeController
from agent.nodes.netlink import Netlink
from agent.nodes.preparing import Preparation
from agent.nodes.requirements import check_packet_filter, check_switch
from agent.nodes.underlay import Underlay
from agent.ovs.bridge import OVSBridge
from agent.ovs.database import Database
from agent.policies.abilities import Abilities
from agent.policies.controller import PolicyController
from agent.services.watches import ServiceWatches
from agent.switch import Switch
from client import kubeconfig
from client.controller import ControllerLocator
from client.rest import RestClient
from runtime import metrics, version
from runtime.tasks import Supervisor

Kind = TypeVar("Kind")


@dataclass(slots=True, kw_only=True)
class Agent:
    settings: Settings
    supervisor: Supervisor
    kube: RestClient  # the Kubernetes API
    controller: ControllerConnection
    api: LocalServer
    waiting: Waiting  # opens it
    host: Netlink  # this node's links, addresses and routes, and who else changes them
    node: NodeConfig
    switch: Switch
    underlay: Underlay | None  # the tunnels' way out of the userspace datapath
    interfaces: InterfaceStore  # those of this node's pods
    nodes: NodeController  # the cluster's
    services: ServiceWatches
    policies: PolicyController
    rules: NodePolicies  # where the rules of policies go
    features: list[object] = field(default_factory=list)  # as far as they are made
    conditions: list[Callable[[], dict[str, str]]] = field(default_factory=list)  # theirs, in AntreaAgentInfo

    def every(self, kind: type[Kind]) -> Iterator[Kind]:
        return (feature for feature in self.features if isinstance(feature, kind))

    def find(self, kind: type[Kind]) -> Kind | None:
        """An earlier feature of the list; None where it is off."""
        return next(self.every(kind), None)

    def offer(self, answers: Mapping[str, Answer], figures: Iterable[Collector]) -> None:
        self.api.offer(answers)
        for collector in figures:
            metrics.REGISTRY.register(collector)


async def share(supervisor: Supervisor, settings: Settings) -> Agent:
    """As soon as the node and Open vSwitch are ready."""
    value = settings.config
    settings.run_dir.mkdir(mode=0o755, parents=True, exist_ok=True)
    kube = await _kubernetes(supervisor, settings)
    controller = await _controller(supervisor, settings, kube)
    api = LocalServer(kube, settings.token_file, settings.apply_tls)
    waiting = Waiting(api, value.api_address or ("127.0.0.1" if settings.external else None), value.api_port)
    preparation = Preparation(settings, kube, waiting)
    facts = None
    if not settings.external:
        facts = await preparation.own_node()
        await check_packet_filter(egress=settings.traffic_mode.tunnels and settings.gates.enabled("Egress"))
        if settings.encryption != "none":
            tunnels = Tunnels(value.tunnel_type, value.tunnel_port)
            await guard_new_tunnels(settings.encryption, tunnels, value.host_gateway)
    database, host = Database(value.ovs_run_dir), Netlink()
    supervisor.on_close("the connection to OVSDB", database.close)
    await database.connect()
    bridge = OVSBridge(database, value.ovs_bridge, datapath_type=value.ovs_datapath_type)
    if facts is None:
        from agent.externalnode.prepare import prepare_machine

        node = await prepare_machine(settings, bridge, waiting)
    else:
        node = await preparation.prepare(facts, bridge, host)
    ovs_version = OVSVersion(database)
    await ovs_version.ask()
    check_switch(ovs_version())
    switch = Switch(settings, node, database, bridge, ovs_version)
    supervisor.on_close("the OpenFlow connection", switch.programmer.stop)
    await bridge.remember_round(switch.programmer.round)

    underlay = None
    if node.userspace_datapath and node.tunnel_ofport:
        underlay = Underlay(node, database, host, value.tunnel_type, value.tunnel_port)
    interfaces = InterfaceStore()
    policies, rules = _policies(settings, node, controller, switch, interfaces)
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
        nodes=_nodes(settings, kube, node, switch, host, underlay, interfaces),
        services=ServiceWatches(kube, all_endpoints=node.proxy, service_cidrs=settings.service_cidrs),
        policies=policies,
        rules=rules,
    )
    supervisor.on_close("the local API", api.close)
    return agent


async def _kubernetes(supervisor: Supervisor, settings: Settings) -> RestClient:
    value = settings.config
    endpoint = await kubeconfig.load(
        value.client_connection.kubeconfig or None, server=value.kube_api_server_override or None
    )
    kube = RestClient(endpoint, user_agent=f"antrea-agent/{version.FULL}")
    supervisor.on_close("the connections to the Kubernetes API", kube.close)
    return kube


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
    connection = ControllerConnection(locator)
    supervisor.on_close("the connections to antrea-controller", connection.close)
    return connection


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
) -> tuple[PolicyController, NodePolicies]:
    value, of_nodes = settings.config, settings.gates.enabled("NodeNetworkPolicy")
    rules = NodePolicies(
        switch.policies,
        switch.programmer.commit,
        lambda rule: switch.programmer.failures(f"rule/{rule}"),
        known=lambda: policies.disk.has_state or policies.synced.is_set(),
        enabled=of_nodes,
        exceptions=exceptions(value, node.traffic_mode),
    )
    policies = PolicyController(
        node=node.name,
        directory=settings.run_dir / "networkpolicy",
        connect=controller.connect,
        reuse=controller.current,
        avoid=controller.failed,
        several=lambda: controller.several,
        flows=rules,
        commit=rules.commit,
        interfaces=interfaces,
        families=frozenset(ip.version for ip in node.gateway_ips),
        refused=rules.failures,
        minimum_ttl=value.fqdn_cache_min_ttl,
        abilities=Abilities(services=node.proxy, node_ports=node.proxy_all, nodes=of_nodes),
    )
    switch.policies.whole = policies.reconciler.whole
    return policies, rules
