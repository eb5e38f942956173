"""What the Egress controller needs of other parts of the agent."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Any, Protocol

import msgspec

from agent.egress.decision import Pod
from agent.egress.model import LocalIP, PodEgress, Subnet
from agent.model import IPAddress, IPNetwork, PodInterface


class Groups(Protocol):
    """``agent.policies.controller.PolicyController`` is one: which of this node's pods an Egress selects."""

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
    """Source NAT is one, policy routes are another."""

    async def apply(self, ips: Collection[LocalIP]) -> None: ...


class Flows(Protocol):
    def install_static(self, excepted: Collection[IPNetwork]) -> None: ...

    def hold_back(self, pods: Iterable[PodInterface]) -> None: ...

    def apply(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> None: ...


class TunnelEnds(Protocol):
    """``agent.nodes.underlay.Underlay`` is one; the kernel datapath needs none."""

    def follow(self, ips: Collection[IPAddress]) -> None:
        """Pods' packets go to these addresses of other nodes now."""

    async def found(self, timeout: float = ...) -> None:
        """Packets find their way there, or the time is over."""


class Crossing(Protocol):
    async def apply(self, marks: Collection[int]) -> None: ...


class Committer(Protocol):
    """``agent.pipeline.FlowProgrammer`` is one."""

    async def commit(self) -> Any: ...


class Datapath(msgspec.Struct, frozen=True):
    """Where the decision goes."""

    addresses: HostAddresses
    routes: ForLocalIPs
    source_nat: ForLocalIPs
    flows: Flows
    crossing: Crossing
    programmer: Committer
    tunnel_ends: TunnelEnds | None = None
    carry: Callable[[Mapping[IPAddress, str]], Awaitable[None]] | None = None
    """Told which nodes have the addresses to which pods are sent next, where what goes there is encrypted."""
