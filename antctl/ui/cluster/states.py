"""Watch the controller's PolicyStates: each policy's realization and counters."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import aclosing, suppress
from typing import Any

import msgspec

from antctl.ui.cluster.watches import Changes
from client.errors import ApiError, ConnectionFailed
from client.resources import Resource
from client.rest import RestClient
from client.watch import watch
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError

STATES = Resource("reachability.antrea.io", "v1alpha1", "policystates")
LIFE = 600  # seconds of a watch; also after which rights are tried again
_SILENT = "The controller does not answer."
_PROBLEMS = {
    403: f"You may not watch {STATES.full_name}.",
    429: "The controller has reached its limit of watches: close another antctl ui.",
    404: f"The controller has no {STATES.full_name}: upgrade it.",
}

State = dict[str, Any]


class States:
    """Watches PolicyStates cluster-wide, or in ``namespaces`` if that is forbidden."""

    def __init__(self, rest: RestClient, namespaces: Sequence[str], changes: Changes) -> None:
        self._rest = rest
        self._namespaces = namespaces
        self._changes = changes
        self._scopes: dict[str, dict[str, State] | str] = {}  # by Namespace; "": all

    def within(self, namespace: str) -> dict[str, State] | str:
        """Return a Namespace's states by uid, an error message, or "" while they load."""
        whole = self._scopes.get("", "")
        return self._scopes.get(namespace, whole) if whole == _PROBLEMS[403] else whole

    async def run(self) -> None:
        while True:
            await self._follow("")
            with suppress(TimeoutError):
                async with asyncio.timeout(LIFE), asyncio.TaskGroup() as group:
                    for namespace in self._namespaces:
                        group.create_task(self._follow(namespace))
                    await asyncio.sleep(LIFE)

    async def _follow(self, namespace: str) -> None:
        """Watch one Namespace's states until access is forbidden."""
        backoff = Backoff(initial=0.5, maximum=5, reset_after=30)
        while True:
            try:
                await self._watch(namespace)
            except (ApiError, ConnectionFailed, ConfigurationError) as error:
                status = error.status if isinstance(error, ApiError) else 0
                self._scopes[namespace] = _PROBLEMS.get(status, _SILENT)
                self._changes.tell()
                if status == 403:
                    return
            await backoff.wait()

    async def _watch(self, namespace: str) -> None:
        states: dict[str, State] = {}
        path, query = STATES.path(namespace=namespace), {"watch": "1", "timeoutSeconds": str(LIFE)}
        async with aclosing(watch(self._rest, path, query, idle_timeout=LIFE + 30)) as batches:
            async for events in batches:
                for event in events:
                    state = msgspec.json.decode(event.object)
                    if event.type == "BOOKMARK":
                        self._scopes[namespace] = states
                    elif event.type == "DELETED":
                        states.pop(state["metadata"]["name"], None)
                    elif event.type != "ERROR":
                        states[state["metadata"]["name"]] = state
                self._changes.tell()
