"""Interfaces of the agent components that the Egress controller depends on."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Protocol

import msgspec

from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.features.egress.inputs import Egress
from agent.features.egress.model import LocalIP, PodEgress, Subnet
from agent.features.egress.placement import Placement
from agent.features.egress.pod_routes import Pod
from agent.features.egress.ring import Ring
from agent.net.model import IPAddress, IPNetwork, PodInterface


class Groups(Protocol):
    """Provides the local Pods that each Egress selects. Implemented by ``PolicyController``."""

    @property
    def egress_groups(self) -> Mapping[str, Collection[Pod]]: ...

    def on_egress_groups(self, callback: Callable[[], None]) -> None: ...


class HostAddresses(Protocol):
    @property
    def local(self) -> frozenset[IPAddress]: ...

    @property
    def refused(self) -> Mapping[IPAddress, str]: ...

    def on_change(self, callback: Callable[[], None]) -> None: ...

    async def apply(
        self,
        wanted: Mapping[IPAddress, Subnet | None],
        announce: Collection[IPAddress] = (),
        lent: Collection[IPAddress] = (),
    ) -> frozenset[IPAddress]: ...

    async def try_out(self, wanted: Mapping[IPAddress, Subnet | None]) -> Mapping[IPAddress, str]: ...


class ForLocalIPs(Protocol):
    """Host state that depends on the local Egress IPs: SNAT rules or policy routes."""

    async def apply(self, ips: Collection[LocalIP]) -> None: ...


class Flows(Protocol):
    def install_static(self, excepted: Collection[IPNetwork]) -> None: ...

    def hold_back(self, pods: Iterable[PodInterface]) -> None: ...

    def apply(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> None: ...


class TunnelEnds(Protocol):
    """Resolves tunnel destinations for the userspace datapath; see ``agent.datapath.underlay.Underlay``."""

    def follow(self, ips: Collection[IPAddress]) -> None:
        """Set the remote Egress IPs to which Pod traffic is tunneled."""

    async def found(self, timeout: float = ...) -> None:
        """Wait until the next hops of all tunnel destinations are resolved, or the timeout expires."""


class Crossing(Protocol):
    async def apply(self, marks: Collection[int]) -> None: ...


class Committer(Protocol):
    """Commits declared flows. Implemented by ``FlowProgrammer``."""

    async def commit(self) -> Any: ...


class Handover:
    """Decides when a moving IP changes Nodes. This base class moves it at once, without its connections;
    ``handover.coordinator.Coordinator`` transfers them first.
    """

    time_limit = 0.0  # seconds by which a move may be delayed

    def __init__(self) -> None:
        self.departing: Collection[IPAddress] = ()  # placed elsewhere, but still served by this Node
        self.withdrawn: Collection[IPAddress] = ()  # those that BGP must no longer advertise
        self.stopping = False  # the agent is about to exit, and can keep no departing IP
        self.standbys: Mapping[str, str] | None = None  # by Egress.key; set by the controller once known
        self.sees_majority: Callable[[], bool] = lambda: False
        self.on_change: Callable[[], None] = lambda: None  # requests another ``plan``
        self.on_loss: Callable[[Egress, str], None] = lambda egress, message: None
        self.on_delay: Callable[[Egress, str], None] = lambda egress, message: None
        self.tunnels_follow_placement = False  # other Nodes send to an IP's next Node before it has the IP

    def plan(
        self, egresses: Sequence[Egress], places: Mapping[str, Placement], rings: Mapping[str, Ring]
    ) -> Mapping[str, Placement]:
        """Start the moves that lead to ``places``, and return the placement to apply for now."""
        return places

    async def restore(self, ips: Collection[IPAddress]) -> None:
        """Restore the connections of those IPs that this Node is about to take without a handover."""

    def has_imported(self, ip: IPAddress) -> bool:
        """Return whether the IP's conntrack entries come from its old owner, and so must not be flushed."""
        return False

    def guard_chains(self, ips: Collection[IPAddress]) -> str:
        """Return the nftables chains that protect these local IPs' connections during a failover."""
        return ""

    def applied(self, assigned: Collection[IPAddress]) -> None:
        """Record the pool IPs that this Node now serves."""

    async def run(self) -> None:
        """Copy the connections of the IPs that this Node would take over, until cancelled."""

    async def all_respond(self, nodes: Collection[str]) -> bool:
        """Return whether the agents of these Nodes respond, and so can take IPs."""
        return True

    async def wait_offered(self) -> None:
        """Wait until the next owners of the departing IPs have been notified, or found unreachable."""

    async def next_step(self) -> bool:
        """Wait until another ``plan`` is needed. Return False instead once all departures are complete."""
        return False


class Datapath(msgspec.Struct, frozen=True):
    """The components to which the Egress controller applies a ``Decision``."""

    addresses: HostAddresses
    routes: ForLocalIPs
    source_nat: ForLocalIPs
    flows: Flows
    crossing: Crossing
    programmer: Committer
    tunnel_ends: TunnelEnds | None = None
    carry: Callable[[Mapping[IPAddress, str]], Awaitable[None]] | None = None
    """If a tunnel needs it, receives the Node of each remote Egress IP before traffic is sent to it."""
    conntrack: ConntrackReconciler = msgspec.field(default_factory=ConntrackReconciler)
    build_flows: Callable[[Collection[LocalIP], Collection[PodEgress]], Iterable[None]] = lambda ips, pods: ()
    """Does most of the work of ``flows.apply`` beforehand, in steps."""
    masquerades: bool = True  # whether Pods without an Egress leave with an address of the host
