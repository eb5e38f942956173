"""Locate antrea-controller: its address, its CA and its TLS server name.

As in Antrea, the controller publishes its CA in the ConfigMap ``antrea-ca`` (key ``ca.crt``) and uses the
name ``antrea.<namespace>.svc``. Clients connect directly to an endpoint of the Service ``antrea``. They
cannot use the ClusterIP, because the agent itself implements Services.
"""

from __future__ import annotations

import asyncio
import random
import re
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Protocol

import msgspec

from apis.kubernetes.services import EndpointSlice
from client.endpoint import Endpoint, Headers, tls_context
from client.errors import ApiError, ConnectionFailed
from client.resources import CONFIG_MAPS, ENDPOINT_SLICES
from client.rest import RestClient
from runtime import log
from runtime.loopclock import loop_time

logger = log.get("client.controller")

NAMESPACE = "kube-system"
SERVICE = "antrea"
CA_CONFIG_MAP = "antrea-ca"
CA_KEY = "ca.crt"

QUICK = 2.0  # Kubernetes API timeout in seconds, when there is a cached result
AT_ONCE = 0.2  # that timeout during failover to another controller
FORGIVEN = 60.0  # seconds for which a failed address is avoided


def server_name(namespace: str) -> str:
    return f"{SERVICE}.{namespace}.svc"


_CERTIFICATE = "-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----"


class _ConfigMap(msgspec.Struct):
    data: dict[str, str] = {}


class _Slices(msgspec.Struct):
    items: list[EndpointSlice] = []


@dataclass(frozen=True, slots=True)
class ControllerLocation:
    """The controllers' CA (PEM) and addresses (host:port)."""

    ca: str = ""
    addresses: tuple[str, ...] = ()


class Memory(Protocol):
    """Persists the controllers' CA and addresses across restarts. Both methods block; neither raises."""

    def load(self) -> ControllerLocation | None: ...

    def save(self, known: ControllerLocation) -> None: ...


class Rotation:
    """Chooses an address that has not failed recently, or else the one whose failure is oldest.

    Ties follow a random per-process order, which spreads clients over the controllers. After a controller
    recovers, its clients return at their next connection.
    """

    def __init__(self) -> None:
        self.addresses: tuple[str, ...] = ()
        self._failed: dict[str, float] = {}  # when, on the monotonic clock
        self._order: dict[str, float] = {}

    def replace(self, addresses: Sequence[str]) -> None:
        self.addresses = tuple(addresses)
        self._failed = {address: when for address, when in self._failed.items() if address in addresses}
        self._order = {address: self._order.get(address, random.random()) for address in addresses}

    def choose(self) -> str:
        """Return the best address. There must be at least one."""
        now = loop_time()

        def rank(address: str) -> tuple[float, float]:
            failed = self._failed.get(address, float("-inf"))
            return failed if now - failed < FORGIVEN else float("-inf"), self._order[address]

        return min(self.addresses, key=rank)

    def failed(self, address: str) -> None:
        if address in self.addresses:
            self._failed[address] = loop_time()


class ControllerLocator:
    """Finds a controller. Call ``locate`` before each connection, and ``failed`` if it does not work.

    ``override`` (host:port or a URL) replaces the address lookup; the CA still comes from the ConfigMap.
    While the Kubernetes API is unavailable, the last result is used, initially the one saved in ``memory``.
    """

    def __init__(
        self,
        kube: RestClient,
        headers: Headers,
        *,
        namespace: str = NAMESPACE,
        override: str = "",
        memory: Memory | None = None,
    ) -> None:
        self._kube = kube
        self._headers = headers
        self._namespace = namespace
        self._override = override
        self._memory = memory
        self._remembered: ControllerLocation | None = None  # as last loaded or saved
        self._known = ControllerLocation()
        self._tls: ssl.SSLContext | None = None
        self._rotation = Rotation()
        self._hurry = False  # a controller has failed, and there are others
        self._lock = asyncio.Lock()

    async def locate(self) -> Endpoint:
        """Return a controller's endpoint. Raises ConnectionFailed if no CA or address is known yet."""
        async with self._lock:
            await self._recall()
            found = await asyncio.gather(
                self._refresh_ca(), *([] if self._override else [self._refresh_addresses()])
            )
            self._hurry = False
            await self._remember()
        for trouble in found:
            if trouble is not None:
                raise trouble
        if self._override:
            url = self._override if "://" in self._override else f"https://{self._override}"
        else:
            url = f"https://{self._rotation.choose()}"
        return Endpoint(url, self._tls, server_name(self._namespace), self._headers)

    def failed(self, endpoint: Endpoint) -> None:
        """Report a failed endpoint, so that ``locate`` prefers another."""
        self._rotation.failed(endpoint.url.removeprefix("https://"))
        self._hurry = len(self._rotation.addresses) > 1

    @property
    def several(self) -> bool:
        """Whether the next connection may reach another controller (``override`` may be a Service)."""
        return bool(self._override) or len(self._rotation.addresses) > 1

    async def everywhere(self) -> dict[str, Endpoint]:
        """Return an endpoint for each controller replica, keyed by address. Raises ConnectionFailed."""
        one = await self.locate()
        return {address: replace(one, url=f"https://{address}") for address in self._rotation.addresses}

    # --- saved state ---

    async def _recall(self) -> None:
        if self._memory is None or self._remembered is not None:
            return
        known = await asyncio.to_thread(self._memory.load)
        self._remembered = known or ControllerLocation()
        if known is None:
            return
        try:
            self._adopt(known.ca)
        except ValueError as error:
            logger.warning("Ignoring the saved controller CA and addresses: %s", error)
            return
        self._take_addresses(known.addresses)

    async def _remember(self) -> None:
        if self._memory is not None and self._tls is not None and self._known != self._remembered:
            self._remembered = self._known
            await asyncio.to_thread(self._memory.save, self._known)

    # --- Kubernetes API lookups; each returns an error only if there is no earlier result ---

    @property
    def _patience(self) -> float | None:
        if self._tls is None:
            return None
        return AT_ONCE if self._hurry else QUICK

    async def _refresh_ca(self) -> ConnectionFailed | None:
        place = f"ConfigMap {self._namespace}/{CA_CONFIG_MAP}"
        try:
            response = await self._kube.request(
                "GET", CONFIG_MAPS.path(CA_CONFIG_MAP, self._namespace), timeout=self._patience
            )
            ca = msgspec.json.decode(response.body, type=_ConfigMap).data.get(CA_KEY, "")
        except (ApiError, ConnectionFailed, msgspec.DecodeError) as error:
            if self._tls is None:
                return ConnectionFailed(f"The controller's CA is not known: {place}: {error}")
            logger.log(log.V(2), "Cannot read the %s, keeping the previous CA: %s", place, error)
            return None
        try:
            self._adopt(ca)
        except ValueError as error:
            if self._tls is None:
                return ConnectionFailed(f"The {place} holds no usable certificate: {error}")
        return None

    async def _refresh_addresses(self) -> ConnectionFailed | None:
        place = f"Service {self._namespace}/{SERVICE}"
        try:
            response = await self._kube.request(
                "GET",
                ENDPOINT_SLICES.path(namespace=self._namespace),
                query={"labelSelector": f"kubernetes.io/service-name={SERVICE}"},
                timeout=self._patience,
            )
            found = _addresses(msgspec.json.decode(response.body, type=_Slices))
        except (ApiError, ConnectionFailed, msgspec.DecodeError) as error:
            if not self._known.addresses:
                return ConnectionFailed(f"The controller's address is not known: {place}: {error}")
            logger.log(log.V(2), "Cannot read the endpoints of %s, keeping the old ones: %s", place, error)
            return None
        if found:
            self._take_addresses(tuple(sorted(found)))
        elif not self._known.addresses:
            return ConnectionFailed(f"The {place} has no ready endpoint: antrea-controller is not ready.")
        return None

    def _adopt(self, ca: str) -> None:
        """Trust this CA from now on. Raises ValueError; then the last one stays trusted."""
        if ca == self._known.ca and self._tls is not None:
            return
        if not ca.strip():
            raise ValueError("there is no certificate")  # without one, the system's CAs would be trusted
        try:
            if self._tls is not None and _certificates(self._known.ca) <= _certificates(ca):
                # CAs were only added, so update the context in place for existing clients.
                self._tls.load_verify_locations(cadata=ca)
            else:
                self._tls = tls_context(ca_data=ca)
        except (ssl.SSLError, TypeError) as error:
            raise ValueError(str(error)) from error
        self._known = replace(self._known, ca=ca)

    def _take_addresses(self, addresses: tuple[str, ...]) -> None:
        self._known = replace(self._known, addresses=addresses)
        self._rotation.replace(addresses)


def _certificates(ca: str) -> frozenset[str]:
    return frozenset("".join(text.split()) for text in re.findall(_CERTIFICATE, ca, re.DOTALL))


def _addresses(slices: _Slices) -> list[str]:
    found = []
    for piece in slices.items:
        ports = [port.port for port in piece.ports or () if port.port]
        for endpoint in piece.endpoints or ():
            if not endpoint.ready or not ports:
                continue
            for address in endpoint.addresses:
                found.append(f"[{address}]:{ports[0]}" if ":" in address else f"{address}:{ports[0]}")
    return found
