"""Assign Egress IPs and Service external IPs to this host.

host          HostAddresses: the reconciler
links         adds and removes addresses
devices       creates the links
egress_vlans  creates VLAN sub-interfaces
announcer     sends gratuitous ARP and neighbor advertisements
ip_conflicts  detects other hosts that claim an IP
responder     replies to ARP and NDP where the kernel does not
routes        EgressRoutes: policy routes for separate subnets
"""

from agent.features.egress.hostips.host import HostAddresses
from agent.features.egress.hostips.routes import EgressRoutes

__all__ = ["EgressRoutes", "HostAddresses"]
