"""The components that all features of the agent share. ``agent.assembly`` builds them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TypeVar

from prometheus_client.registry import Collector

from agent.config import Settings
from agent.core.api.handlers import Handler
from agent.core.api.server import LocalServer
from agent.core.api.startup_status import StartupStatus
from agent.core.connection import ControllerConnection
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.interfaces import InterfaceStore
from agent.core.nodepolicies.enforcement import NodePolicies
from agent.core.nodes.controller import NodeController
from agent.core.nodes.ownnode import OwnNode
from agent.core.policies.controller import PolicyController
from agent.core.services.watches import ServiceWatches
from agent.datapath.switch import BaseSwitch
from agent.datapath.underlay import Underlay
from agent.host.localaddresses import LocalAddresses
from agent.host.netlink import Netlink
from agent.net.model import NodeConfig, TunnelUse
from client.resources import NAMESPACES, PODS
from client.rest import RestClient
from client.sharedwatch import SharedWatch
from runtime import metrics
from runtime.tasks import Supervisor

Kind = TypeVar("Kind")


@dataclass(slots=True, kw_only=True)
class Agent:
    settings: Settings
    supervisor: Supervisor
    kube: RestClient  # the Kubernetes API
    controller: ControllerConnection
    api: LocalServer
    waiting: StartupStatus  # opens the local API
    host: Netlink  # manages and watches the host's links, addresses and routes
    node: NodeConfig
    switch: BaseSwitch
    underlay: Underlay | None  # carries tunnel traffic for the userspace datapath
    interfaces: InterfaceStore  # of local Pods
    nodes: NodeController  # caches all Nodes
    services: ServiceWatches
    policies: PolicyController
    rules: NodePolicies  # dispatches policy rules to OVS or nftables
    first_start: bool = False  # the run directory had no state of this agent
    features: list[object] = field(default_factory=list)  # those created so far
    # Each returns a condition for AntreaAgentInfo, or an empty dictionary for none.
    conditions: list[Callable[[], dict[str, str]]] = field(default_factory=list)
    local_addresses: LocalAddresses = field(init=False)
    # Features add their informers to these watches in ``start``.
    local_pods: SharedWatch = field(init=False)
    namespaces: SharedWatch = field(init=False)
    own_node: OwnNode | None = None  # None on an ExternalNode
    conntrack: ConntrackReconciler = field(default_factory=ConntrackReconciler)

    def __post_init__(self) -> None:
        self.local_addresses = LocalAddresses(self.host, self.node.gateway_name)
        self.local_pods = SharedWatch(self.kube, PODS.path(), f"spec.nodeName={self.node.name}")
        self.namespaces = SharedWatch(self.kube, NAMESPACES.path())

    @property
    def takes_over(self) -> bool:
        """Whether the agent continues with the Pods of upstream Antrea's agent. Valid during startup, once
        the Pods are restored.
        """
        return self.first_start and len(self.interfaces) > 0

    def every(self, kind: type[Kind]) -> Iterator[Kind]:
        return (feature for feature in self.features if isinstance(feature, kind))

    @property
    def needs_underlay(self) -> bool:
        """Whether traffic between Pods depends on ``underlay``, so that the Node's health does too."""
        return self.underlay is not None and self.node.tunnel_use is TunnelUse.PODS

    def find(self, kind: type[Kind]) -> Kind | None:
        """Return the enabled feature that implements ``kind``, an interface in ``agent.core.providers``.

        Only features created so far are searched. Returns None if there is none.
        """
        return next(self.every(kind), None)

    def offer(self, answers: Mapping[str, Handler], figures: Iterable[Collector]) -> None:
        self.api.offer(answers)
        for collector in figures:
            metrics.REGISTRY.register(collector)
