"""Delete the saved Node policies when the agent stops and no successor will maintain them.

Otherwise the host would load outdated rules at every boot after an uninstallation or a rollback. The file is
deleted only if the agent's Pod is terminating and its DaemonSet will start no agent that updates the file.
"""

from __future__ import annotations

import asyncio

import msgspec

from agent.core.nodepolicies.saved import SavedPolicies
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.resources import DAEMON_SETS
from client.rest import RestClient
from client.sharedwatch import SharedWatch
from runtime.tasks import Supervisor

DAEMON_SET = "antrea-agent"
TIMEOUT = 2.0  # seconds by which the check can delay the agent's exit


class _Owner(msgspec.Struct):
    kind: str
    name: str


class _Metadata(msgspec.Struct, rename="camel"):
    owner_references: tuple[_Owner, ...] = ()
    deletion_grace_period_seconds: int = 0


class _Pod(msgspec.Struct):
    metadata: _Metadata


def _is_terminating(raw: bytes | msgspec.Raw) -> bool | None:
    """Return whether a Pod is being deleted gracefully, or None if the DaemonSet does not own it.

    A forced deletion does not count: it revokes the Pod's token, so a 401 would prove nothing.
    """
    metadata = msgspec.json.decode(raw, type=_Pod).metadata
    if _Owner("DaemonSet", DAEMON_SET) not in metadata.owner_references:
        return None
    return metadata.deletion_grace_period_seconds > 0


class Departure:
    def __init__(self, kube: RestClient, namespace: str, pod: str, saved: SavedPolicies) -> None:
        self._kube, self._namespace, self._key, self._saved = kube, namespace, f"{namespace}/{pod}", saved
        self.pods = Informer("Pod", _is_terminating)

    def start(self, supervisor: Supervisor, local_pods: SharedWatch) -> None:
        """Check when ``supervisor`` closes. A child closes first, so the watch of Pods still runs then."""
        local_pods.add(self.pods)
        own = supervisor.child("departure", lambda: TIMEOUT if self._key in self.pods.objects else 0.0)
        own.on_close("the saved Node policies", self._close)

    async def _close(self) -> None:
        if self._key not in self.pods.objects or not await self._saved.exists():
            return
        changed = asyncio.Event()
        self.pods.on_change(changed.set)
        try:
            async with asyncio.timeout(TIMEOUT):
                if not (reason := await self._why_no_successor()):
                    return
                while not self.pods.objects.get(self._key):  # the signal can arrive before the watch event
                    changed.clear()
                    await changed.wait()
        except (ConnectionFailed, TimeoutError):
            return
        await self._saved.abandon(f"the DaemonSet {self._namespace}/{DAEMON_SET} {reason}")

    async def _why_no_successor(self) -> str:
        """Return why the DaemonSet will start no agent that updates the file, or "" if it may."""
        try:
            found = (await self._kube.request("GET", DAEMON_SETS.path(DAEMON_SET, self._namespace))).json()
        except ApiError as error:
            # Uninstalling also deletes the ServiceAccount and the Role. Older releases' Roles lack this rule.
            gone = error.status in (401, 403, 404)
            return f"is uninstalled or rolled back (HTTP {error.status})" if gone else ""
        if found["metadata"].get("deletionTimestamp"):
            return "is being deleted"
        containers = found["spec"]["template"]["spec"]["containers"]
        variables = {variable["name"] for each in containers for variable in each.get("env") or ()}
        return "" if "ANTREA_STATE_DIR" in variables else "does not set ANTREA_STATE_DIR"
