"""The interfaces through which CNI ADD waits for a Pod's policies, here and on other Nodes."""

from __future__ import annotations

from collections.abc import Collection
from typing import Protocol

from agent.core.policies.readiness import Readiness
from agent.net.model import PodInterface


class PolicyWait(Protocol):
    """Delays a CNI ADD until the new Pod's policies are enforced. ``PolicyReadiness`` implements it.

    Called after the Pod's interface and ofport are in the interface store, so that rules can resolve the Pod
    to its port, and before the Pod's connectivity flows are installed.
    """

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        """Wait until the pod's policies are realized, at most ``timeout`` seconds."""


class AddressClaims(Protocol):
    """Makes a new Pod's addresses known to the Nodes whose rules have the Pod as a peer."""

    def preferred(self) -> Collection[str]:
        """Return the addresses to allocate first."""

    def is_fresh(self, interface: PodInterface) -> bool:
        """Return whether it is certain that no Node knows the addresses from an earlier Pod."""

    def announce(self, interface: PodInterface) -> None:
        """Start announcing the addresses, so that `admit` takes less time."""

    def withdraw(self, interface: PodInterface) -> None:
        """Undo `announce` for an interface that has not reached the interface store."""

    async def admit(self, interface: PodInterface, *, offline: bool) -> None:
        """Wait until the Pod may have its flows, and declare its holds. Raises CNIError."""


class NoPolicies:
    """A ``PolicyWait`` that never delays a Pod, for an agent that enforces no policies."""

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        return Readiness.REALIZED
