"""The ends of a traced packet: a Pod, a Service, a port of the bridge, an address."""

from __future__ import annotations

import ipaddress
from contextlib import suppress

import msgspec

from agent import lookup
from agent.interfaces import InterfaceStore
from agent.localapi.answers import Refused
from agent.model import IPAddress, NodeConfig
from agent.ovs.bridge import OVSBridge
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS, SERVICES, Resource
from client.rest import RestClient
from runtime import log

logger = log.get(__name__)


class Peer(msgspec.Struct, frozen=True):
    """``ofport`` and ``mac`` are known of what hangs on this node's bridge only."""

    name: str  # as messages call it
    ips: tuple[IPAddress, ...] = ()
    ofport: int = 0
    mac: str = ""
    remote_pod: bool = False

    def ip(self, version: int) -> IPAddress | None:
        """Of that family. Raises Refused for something that should have one; a port need not."""
        found = next((ip for ip in self.ips if ip.version == version), None)
        if found is None and (self.ips or not self.ofport):
            raise Refused(404, f"{self.name} has no IP address of version {version}")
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
        """By an address, ``namespace/name``, or the name of a port. Raises Refused."""
        if "%" not in text:  # an address with a scope may end in any text, which would enter the flow
            with suppress(ValueError):
                return Peer(text, (ipaddress.ip_address(text),))
        if "/" not in text:
            if port := self._port(text):
                return port
            raise Refused(404, f"OVS port {text} not found")
        if local := self.on_this_node(text):
            return local
        namespace, _, name = text.partition("/")
        pods = await self._addresses(PODS, namespace, name)
        if pods is not None:
            return Peer(f"Pod {text}", pods, remote_pod=True)
        if not services:
            raise Refused(404, f"Pod {text} not found")
        found = await self._addresses(SERVICES, namespace, name)
        if found is None:
            raise Refused(404, "Service not found")
        return Peer(f"Service {text}", found)

    def on_this_node(self, text: str) -> Peer | None:
        """A Pod or a port of the bridge."""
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
        """Those of a Pod or a Service; None where there is none of that name. Raises Refused."""
        try:
            found = await lookup.by_name(self._kube, resource, namespace, name)
        except (ApiError, ConnectionFailed) as error:
            logger.warning("%s cannot be looked up for a trace: %s", name, error)
            raise Refused(500, f"the Kubernetes API does not say what {name} is: {error}") from error
        return None if found is None else lookup.addresses(found)
