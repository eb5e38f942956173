"""The interface through which CNI ADD waits for a Pod's policies."""

from __future__ import annotations

from typing import Protocol

from agent.core.policies.readiness import Readiness


class PolicyWait(Protocol):
    """Delays a CNI ADD until the new Pod's policies are enforced. ``PolicyReadiness`` implements it.

    Called after the Pod's interface and ofport are in the interface store, so that rules can resolve the Pod
    to its port, and before the Pod's connectivity flows are installed.
    """

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        """Wait until the pod's policies are realized, at most ``timeout`` seconds."""


class NoPolicies:
    """A ``PolicyWait`` that never delays a Pod, for an agent that enforces no policies."""

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        return Readiness.REALIZED
