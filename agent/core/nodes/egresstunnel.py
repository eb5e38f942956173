"""Check whether a noEncap Node can have the tunnel for Egress. If it cannot, the agent runs without Egress.

Only lasting obstacles count, because the result holds until the agent restarts.
"""

from __future__ import annotations

from pyroute2 import IPRoute

from agent.datapath.underlay import require_ethernet
from agent.host.ports import is_in_use
from agent.host.transport import Transport
from agent.net.mtu import MINIMUM_MTU
from agent.net.tunnels import Tunnels


class NoEgressTunnel(Exception):
    """The message has the reason and the remedy."""


def check_mtu(mtu: int, version: int) -> None:
    """Raise NoEgressTunnel if Pods of this IP version cannot use a tunnel with this MTU."""
    if (missing := MINIMUM_MTU[version] - mtu) > 0:
        raise NoEgressTunnel(
            f"The tunnel's MTU of {mtu} is too small for IPv{version}: raise the Pod MTU by {missing}."
        )


def check_underlay(ipr: IPRoute, transport: Transport, tunnels: Tunnels) -> None:
    """Raise NoEgressTunnel if the userspace datapath cannot have the tunnel."""
    try:
        require_ethernet(ipr.get_links(transport.device)[0])
    except LookupError as error:
        raise NoEgressTunnel(f"The tunnel cannot leave the Node, because {error}.") from error
    # The underlay would take another program's packets. A device that the kernel datapath left is ours.
    if tunnels.port and is_in_use("UDP", tunnels.port) and not ipr.link_lookup(ifname=tunnels.kernel_device):
        raise NoEgressTunnel(f"UDP port {tunnels.port} is in use: free it, or change tunnelPort.")
