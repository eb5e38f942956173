"""The OVSDB rows that the gateway, the tunnel and each Pod should have."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from agent.core.context import Agent
from agent.datapath.ovs import commands, ports
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Command
from agent.datapath.ovs.ports import GATEWAY, TUNNEL, TYPE, Port
from agent.net.model import PodInterface


class DesiredPort(NamedTuple):
    """A port with the number that flows refer to."""

    name: str
    ofport: int
    columns: Mapping[str, object]  # of the Interface row
    external_ids: Mapping[str, str]
    pod: PodInterface | None = None

    @classmethod
    def of_pod(cls, pod: PodInterface) -> DesiredPort:
        columns = {"type": "", "ofport_request": [pod.ofport] if pod.ofport > 0 else []}
        return cls(pod.name, pod.ofport, columns, ports.container_external_ids(pod, pod.netns), pod)

    @property
    def kind(self) -> str:
        return self.external_ids[TYPE]

    @property
    def title(self) -> str:
        if self.pod is not None:
            return f"port {self.name} of Pod {'/'.join(self.pod.key)}"
        return f"{self.kind} port {self.name}"

    def command(self, bridge: OVSBridge) -> Command:
        return commands.ensure_port(bridge.name, self.name, self.columns, self.external_ids)

    def is_realized(self, bridge: OVSBridge, port: Port | None) -> bool:
        """Return whether ``port`` has the desired rows and number."""
        if port is None or not port.ofport == self.ofport > 0:
            return False
        if self.pod is None:
            return port.antrea_type == self.kind and bridge.database.has_columns(
                "Interface", self.name, self.columns
            )
        # CNI ADD requests no number, and upstream's agent writes other external_ids.
        recorded = ports.pod_interface(port)
        has_type = port.type in ("", ports.AF_XDP)  # features/afxdp chooses between them
        return has_type and recorded is not None and replace(recorded, ofport=self.ofport) == self.pod


def node_ports(agent: Agent) -> Iterator[DesiredPort]:
    """Yield the gateway and, if the Node has one, the tunnel port. Pods have cached the gateway's MAC."""
    node, config = agent.node, agent.settings.config
    columns = ports.gateway_columns(node.gateway_mac, node.mtu)
    yield DesiredPort(node.gateway_name, node.gateway_ofport, columns, {TYPE: GATEWAY})
    if node.tunnel_ofport:
        names = (port.name for port in agent.switch.bridge.ports() if port.antrea_type == TUNNEL)
        columns = ports.tunnel_columns(config.tunnel_type, config.tunnel_port, config.tunnel_csum)
        yield DesiredPort(next(names, config.tunnel_name), node.tunnel_ofport, columns, {TYPE: TUNNEL})
