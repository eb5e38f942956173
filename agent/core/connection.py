"""The agent's connection to antrea-controller.

The controller's address is looked up before each new connection (client.controller). The client and its
connection pool are reused while the address is unchanged or the Kubernetes API is unavailable. After an
endpoint fails, the next connection goes to another replica, if there is one.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable
from typing import Protocol

from client.endpoint import Endpoint
from client.errors import ConnectionFailed
from client.rest import RestClient
from runtime import version
from runtime.clustersize import period_factor
from runtime.loopclock import loop_time

ASK_AGAIN_SECONDS = 30.0


class Locator(Protocol):
    """Finds the controller's address. Implemented by ``ControllerLocator`` and ``FixedController``."""

    async def locate(self) -> Endpoint:
        """Return the controller's current endpoint. Raises ConnectionFailed."""

    def failed(self, endpoint: Endpoint) -> None:
        """Report that the endpoint has failed."""

    @property
    def several(self) -> bool:
        """Whether there may be other controller replicas to fail over to."""


class FixedController:
    """A controller whose address and CA a kubeconfig names (antreaClientConnection.kubeconfig)."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint

    async def locate(self) -> Endpoint:
        return self._endpoint

    def failed(self, endpoint: Endpoint) -> None:
        """Ignore the failure, because there is no other address to try."""

    @property
    def several(self) -> bool:
        """Whether there may be other replicas to fail over to. Always true: the address may be a Service."""
        return True


class ControllerConnection:
    """Creates and owns the clients for the controller."""

    def __init__(self, locator: Locator, cluster_size: Callable[[], int] = lambda: 0) -> None:
        self._cluster_size = cluster_size
        self._locator = locator
        self._client: RestClient | None = None
        self.urls: deque[str] = deque(maxlen=8)  # of recently used controllers
        self._lock = asyncio.Lock()
        self._asked = float("-inf")  # monotonic time of the last lookup

    async def connect(self) -> RestClient:
        """Locate the controller and return a client for it. Raises ConnectionFailed."""
        async with self._lock:
            endpoint = await self._locator.locate()
            self._asked = loop_time()
            client = self._client
            if client is not None:
                known = client.endpoint
                if (known.url, known.tls, known.server_name) == (
                    endpoint.url,
                    endpoint.tls,
                    endpoint.server_name,
                ):
                    return client
            self.urls.append(endpoint.url)
            self._client = new = RestClient(endpoint, user_agent=f"antrea-agent/{version.FULL}")
            if client is not None:
                # The address or CA has changed. Closing the old client makes its other users reconnect. They
                # must get the new one by then, or they would reopen the old one.
                await client.close()
            return new

    async def current(self) -> RestClient:
        """Return the client in use, even if the controller has moved. Raises ConnectionFailed.

        The locator is still polled: a watch lasts for hours, and the client needs a rotated CA before it
        opens another connection for a report. A large cluster polls less often while requests succeed.
        """
        if self._client is None:
            raise ConnectionFailed("No connection to antrea-controller has been made yet.")
        factor = 1 if self._client.failed_at >= self._asked else period_factor(self._cluster_size())
        if loop_time() - self._asked > ASK_AGAIN_SECONDS * factor:
            self._asked = loop_time()
            with contextlib.suppress(ConnectionFailed):
                await self._locator.locate()
        return self._client

    def failed(self) -> None:
        """Report that the current endpoint has failed, so that the next client uses another."""
        if self._client is not None:
            self._locator.failed(self._client.endpoint)

    @property
    def several(self) -> bool:
        """Whether there may be other controller replicas to fail over to."""
        return self._locator.several

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()
            self._client = None
