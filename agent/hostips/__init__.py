"""External addresses on this host: those of Egress, and of Services with ServiceExternalIP.

host          HostAddresses: what is wanted against what there is
links         addresses are put on links and taken from them
devices       which links these are, and how they are made
egress_vlans  the same for pools with a VLAN
announcer     tells the neighbours
rivals        hears who else says to have an address
responder     answers them where the kernel does not
routes        EgressRoutes: addresses of other subnets than the node's have other gateways
dump          addresses and routes as the kernel has them
"""

from agent.hostips.host import HostAddresses
from agent.hostips.routes import EgressRoutes

__all__ = ["EgressRoutes", "HostAddresses"]
