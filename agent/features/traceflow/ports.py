"""Check the ports on a traced packet's path. Flows send a packet to a port number even if it has no port."""

from __future__ import annotations

from agent.core.interfaces import InterfaceStore
from agent.datapath.ovs.bridge import OVSBridge
from agent.net.model import NodeConfig
from apis.antrea.traceflows import PORT_DOWN, PORT_MISSING, Action, Component, Observation


def port_fault(
    bridge: OVSBridge, interfaces: InterfaceStore, node: NodeConfig, ofport: int
) -> Observation | None:
    """Return the observation of a drop if this port of a Pod, the gateway or the tunnel does not work."""
    if pod := interfaces.by_ofport(ofport):
        port = bridge.port(pod.name)
    elif ofport and ofport in (node.gateway_ofport, node.tunnel_ofport):
        port = next((each for each in bridge.ports() if each.ofport == ofport), None)
    else:
        return None
    if port is None or port.ofport != ofport:
        fault = PORT_MISSING
    elif bridge.is_down(port.name):
        fault = PORT_DOWN
    else:
        return None
    return Observation(Component.FORWARDING, fault, Action.DROPPED, pod="/".join(pod.key) if pod else "")
