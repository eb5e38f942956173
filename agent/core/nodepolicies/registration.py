"""Detect that policies no longer select this Node only because its Node object was deleted."""

from __future__ import annotations

import math

from client.errors import ApiError, ConnectionFailed
from client.resources import NODES
from client.rest import RestClient
from runtime.loopclock import loop_time

TIMEOUT = 1.0  # seconds; other rules wait for the response
SETTLE = 10.0  # seconds for the controller to send the policies of a Node that has registered again


class Registration:
    def __init__(self, kube: RestClient, node: str) -> None:
        self._kube, self._node = kube, node
        self._missing_until = -math.inf

    async def is_missing(self) -> bool:
        """Return whether the Node object is absent, or was a moment ago.

        This queries the API, because the watch of Nodes can be slower than the controller. Without a
        response, the last result stands, so that a policy that blocks the API can still be deleted.
        """
        try:
            await self._kube.request("GET", NODES.path(self._node), timeout=TIMEOUT)
            self._missing_until = min(self._missing_until, loop_time() + SETTLE)
        except (ApiError, ConnectionFailed) as error:
            if isinstance(error, ApiError) and error.status == 404:
                self._missing_until = math.inf
        return loop_time() < self._missing_until
