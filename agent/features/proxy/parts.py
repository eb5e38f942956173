"""Interfaces of the agent components that AntreaProxy depends on."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any, Protocol

from agent.features.proxy.model import Changes
from agent.net.model import IPAddress


class Flows(Protocol):
    """Declares Service flows, which take effect at the next commit. Implemented by ``ServiceFlows``."""

    def install_static(self) -> None:
        """Declare the flows that do not depend on any Service."""

    def set_node_addresses(self, addresses: Collection[IPAddress]) -> None:
        """Set the Node IPs whose NodePorts OVS handles directly (proxyAll). Others go through the host."""

    def apply(self, changes: Changes) -> None:
        """Update or delete these Service ports, leaving the others unchanged."""

    def groups(self, namespace: str, service: str) -> frozenset[int]:
        """Return the group IDs that ``toServices`` rules match for this Service."""

    def on_groups(self, callback: Callable[[str, str], None]) -> None:
        """Register ``callback(namespace, name)`` for changes of a Service's ``groups``."""


class Host(Protocol):
    """Redirects host traffic for NodePorts and external IPs into OVS (proxyAll). See ``HostServices``."""

    @property
    def addresses(self) -> Collection[IPAddress]:
        """The Node IPs that serve NodePorts."""

    def on_addresses(self, callback: Callable[[], None]) -> None:
        """Register a callback for changes to the Node IPs that serve NodePorts."""

    def expect(self) -> None:
        """Record that changes are pending; ``apply`` follows once their flows are installed."""

    async def apply(self, changes: Changes) -> None: ...

    async def run(self) -> None:
        """Repair external changes to the host's Service routes and rules until cancelled."""


class Committer(Protocol):
    """Commits declared flows. Implemented by ``FlowProgrammer``."""

    async def commit(self) -> Any: ...
