"""Fixed ports, addresses, packet marks and link names that several parts of the agent use."""

import ipaddress
import re

TUNNEL_PORTS = {"geneve": 6081, "vxlan": 4789}  # the default UDP port of each tunnel type
STT_PORT = 7471  # TCP
FLOWTABLE = "inet antrea-flowtable"  # the nftables table of hostNetworkAcceleration
GOSSIP_PORT = 10351  # the default of clusterPort

# Virtual addresses, by IP version (Antrea v2.7). The first is the next hop from the host into the bridge, and
# the source of packets that the bridge sends back to the host. The host translates the destination of
# NodePort packets to the second.
VIRTUAL_IP = {4: ipaddress.ip_address("169.254.0.253"), 6: ipaddress.ip_address("fc01::aabb:ccdd:eeff")}
VIRTUAL_NODE_IP = {4: ipaddress.ip_address("169.254.0.252"), 6: ipaddress.ip_address("fc01::aabb:ccdd:eefe")}

# Probes between Nodes: their UDP ports, and the address that stands in for the gateway's inside the host.
PROBE_PORT, PROBE_REPLY_PORT = 10352, 10353
PROBE_IP = {4: ipaddress.ip_address("169.254.0.250"), 6: ipaddress.ip_address("fc01::aabb:ccdd:eefc")}
PROBE_NEXT_HOP = {4: PROBE_IP[4], 6: ipaddress.ip_address("fc01::aabb:ccdd:eefb")}

# Instance metadata services. They return the description and credentials of the machine that asks.
METADATA_SERVICES = tuple(
    ipaddress.ip_network(address)
    for address in (
        "169.254.169.254",  # most clouds
        "fd00:ec2::254",  # AWS
        "fd20:ce::254",  # Google Cloud
        "fd00:c1::a9fe:a9fe",  # Oracle Cloud
        "fd00:a9fe:a9fe::1",  # Akamai
        "100.100.100.200",  # Alibaba Cloud
        "169.254.0.23",  # Tencent Cloud
        "169.254.42.42",  # Scaleway
        "fd00:42::42",  # Scaleway
    )
)

EGRESS_MARKS = range(1, 256)  # each identifies one local Egress IP between Open vSwitch and the host

EGRESS_REPLY_MAC = "aa:bb:cc:dd:ee:f1"  # hybrid mode: OVS tunnels the packets that the host sends to it
EGRESS_TABLES = range(101, 121)  # routing tables, one for each separate subnet
EGRESS_LINK = "antrea-egress0"
VLAN_LINK = re.compile(r"antrea-ext\.[0-9]+")
IPVS_LINK = "kube-ipvs0"  # kube-proxy assigns the addresses of all Services to it, on every Node

# Userspace datapath: the TTL of packets that the host has forwarded and masqueraded to the gateway's address.
MASQUERADED_TTL = 63
# And that of the host's own packets with any other source. No forwarded packet has it (RFC 5082).
HOST_LOCAL_TTL = 255

SECONDARY_BRIDGE_ALIAS = "antrea-secondary-bridge"  # identifies its link, whose name the user chooses
BIRD_CONFIG = "bgp/bird.conf"  # in the agent's run directory
# Bridging mode: br-int's port to the physical network, and the bytes before the IP in a pool Pod's MAC.
BRIDGING_PORT = "antrea-wire"
POOL_MAC_PREFIX = bytes.fromhex("a6e7")
UNTRACKED_MAC = "aa:bb:cc:dd:ee:f3"  # the source of requests whose replies do not pass through the host
