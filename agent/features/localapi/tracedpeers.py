"""Resolve a traced packet's source or destination: a Pod, Service, OVS port or IP."""

from __future__ import annotations

import ipaddress
from contextlib import suppress

import msgspec

from agent.core import lookup
from agent.core.api.handlers import HandlerError
from agent.core.interfaces import InterfaceStore
from agent.datapath.ovs.bridge import OVSBridge
from agent.net.model import IPAddress, NodeConfig
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS, SERVICES, Resource
from client.rest import RestClient
from runtime import log

logger = log.get(__name__)


class Peer(msgspec.Struct, frozen=True):
    """A trace's source or destination. ``ofport`` and ``mac`` are set only if it is on the local bridge."""

    name: str  # as messages call it
    ips: tuple[IPAddress, ...] = ()
    ofport: int = 0
    mac: str = ""
    remote_pod: bool = False

    def ip(self, version: int) -> IPAddress | None:
        """Return the IP of this version, or None for a port without IPs. Otherwise raises HandlerError."""
        found = next((ip for ip in self.ips if ip.version == version), None)
        if found is None and (self.ips or not self.ofport):
            raise HandlerError(404, f"{self.name} has no IP address of version {version}")
        return found


class PeerFinder:
    def __init__(
        self, node: NodeConfig, interfaces: InterfaceStore, bridge: OVSBridge, kube: RestClient
    ) -> None:
        self._node = node
        self._interfaces = interfaces
        self._bridge = bridge
        self._kube = kube

    async def find(self, text: str, *, services: bool = False) -> Peer:
        """Resolve an IP, ``namespace/name`` or OVS port name to a peer. Raises HandlerError."""
        if "%" not in text:  # an address with a scope may end in any text, which would enter the flow
            with suppress(ValueError):
                return Peer(text, (ipaddress.ip_address(text),))
        if "/" not in text:
            if port := self._port(text):
                return port
            raise HandlerError(404, f"OVS port {text} not found")
        only_service = services and text.startswith("service/") and text.count("/") == 2
        if only_service:
            text = text.removeprefix("service/")
        elif local := self.on_this_node(text):
            return local
        namespace, _, name = text.partition("/")
        pods = None if only_service else await self._addresses(PODS, namespace, name)
        if pods is not None:
            return Peer(f"Pod {text}", pods, remote_pod=True)
        if not services:
            raise HandlerError(404, f"Pod {text} not found")
        found = await self._addresses(SERVICES, namespace, name)
        if found is None:
            raise HandlerError(404, "Service not found")
        return Peer(f"Service {text}", found)

    def on_this_node(self, text: str) -> Peer | None:
        """Return the local Pod (``namespace/name``) or OVS port with this name, if any."""
        namespace, slash, pod = text.partition("/")
        if not slash:
            return self._port(text)
        interface = self._interfaces.by_pod(namespace, pod)
        return self._port(interface.name) if interface else None

    def _port(self, name: str) -> Peer | None:
        if interface := self._interfaces.get(name):
            pod = f"Pod {interface.namespace}/{interface.pod}"
            return Peer(pod, interface.ips, interface.ofport, interface.mac)
        if name == self._node.gateway_name:
            return self.gateway
        port = self._bridge.port(name)
        return Peer(f"OVS port {name}", (), port.ofport, port.mac) if port and port.ofport > 0 else None

    @property
    def gateway(self) -> Peer:
        node = self._node
        return Peer(f"OVS port {node.gateway_name}", node.gateway_ips, node.gateway_ofport, node.gateway_mac)

    async def _addresses(self, resource: Resource, namespace: str, name: str) -> tuple[IPAddress, ...] | None:
        """Fetch the IPs of a Pod or Service; None if it does not exist. Raises HandlerError."""
        try:
            found = await lookup.by_name(self._kube, resource, namespace, name)
        except (ApiError, ConnectionFailed) as error:
            logger.warning("%s cannot be looked up for a trace: %s", name, error)
            raise HandlerError(500, f"the Kubernetes API does not say what {name} is: {error}") from error
        return None if found is None else lookup.addresses(found)
