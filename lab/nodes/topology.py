"""Build the lab's network: the bridges in the control namespace, and each node's links to them.

    LAB-ctl:   mgmt (bridge, 172.30.0.1)     underlay (bridge, 172.31.0.254)
                 |                              |
    LAB-node:  mgmt0                          eth0 -- br-phy (OVS, carries the node's own address)

Each node also has trunk0, without an address, on the bridge ``secondary``. It passes all VLANs.

Control traffic bypasses OVS, so a node reaches the API and controller even if vswitchd is down. br-phy exists
only on the userspace datapath, and agents do not require it. On the kernel datapath, eth0 has the node's IP.

The control namespace is also the external network, where lab.nodes.outside reports source IPs, and the nodes'
router. It treats any subnet as on-link on the underlay, so replies reach every Egress IP. With two subnets,
it routes between the bridges underlay and underlay1.
"""

from __future__ import annotations

from ipaddress import ip_interface

from lab.addressing import MAX_CONTROLLERS, UNDERLAY_MTU, NodeAddresses, controller_addresses, routers
from lab.journal import Journal
from lab.nodes import netns
from lab.shell import run

SWITCHES = ("underlay", "underlay1")  # by subnet
UNROUTED, AFTER_MAIN = 31, 32800  # a routing table, and the priority of the rule that leads there


async def make_control(name: str, journal: Journal, family: str, subnets: int, cluster: int = 1) -> None:
    """Create the control namespace, with a management bridge and one bridge per underlay subnet."""
    await netns.make(name, journal)
    await netns.batch(
        name,
        """\
link add mgmt type bridge
link set mgmt up
link add secondary type bridge mcast_snooping 0
link set secondary up
"""
        + "".join(f"addr add {address}/16 dev mgmt\n" for address in controller_addresses(MAX_CONTROLLERS))
        + "".join(
            f"link add {switch} mtu {UNDERLAY_MTU} type bridge mcast_snooping 0\nlink set {switch} up\n"
            for switch in SWITCHES[:subnets]
        ),
    )
    # A bridge's MAC address would otherwise change when a node's link comes or goes.
    bridges = ("mgmt", *SWITCHES[:subnets])
    await netns.batch(
        name, "".join(f"link set {each} address {netns.mac_of(name, each)}\n" for each in bridges)
    )
    sysctls = {"net/ipv4/ip_forward": "1", "net/ipv6/conf/all/forwarding": "1"}
    # Send no ICMP redirects when forwarding a packet out of the bridge it arrived on.
    sysctls |= {f"net/ipv4/conf/{device}/send_redirects": "0" for device in ("all", *SWITCHES[:subnets])}
    await netns.write_sysctls(name, sysctls)
    for switch in SWITCHES[:subnets]:
        # The userspace datapath does not complete offloaded checksums.
        await run(["nsenter", f"--net={netns.path_of(name)}", "ethtool", "-K", switch, "tx", "off"])
    await netns.batch(
        name,
        "".join(
            f"addr add {address} dev {SWITCHES[subnet]}{' nodad' if ':' in address else ''}\n"
            for subnet in range(subnets)
            for address in routers(subnet, family, subnets, cluster)
        ),
    )
    if subnets == 1:
        for address in routers(0, family, subnets, cluster):
            await _add_on_link_fallback(name, address)


async def _add_on_link_fallback(control: str, router: str) -> None:
    """Treat unrouted destinations as on-link for sources in the router's subnet.

    The API and controller use other source addresses, so their connections still fail immediately.
    """
    subnet = ip_interface(router).network
    commands = f"""\
route add default dev {SWITCHES[0]} table {UNROUTED}
rule add pref {AFTER_MAIN} from {subnet} lookup {UNROUTED}
"""
    await run(["ip", f"-{subnet.version}", "-n", control, "-batch", "-"], stdin=commands.encode())


async def make_node(
    control: str, name: str, addresses: NodeAddresses, journal: Journal, datapath: str
) -> None:
    """Create a node's namespace and links. On the userspace datapath, eth0 later joins br-phy."""
    index = addresses.index
    await netns.make(name, journal)
    await netns.batch(
        control,
        f"""\
link add m{index} type veth peer name mgmt0 netns {name}
link set m{index} master mgmt up
link add u{index} mtu {UNDERLAY_MTU} type veth peer name eth0 mtu {UNDERLAY_MTU} netns {name}
link set u{index} master {SWITCHES[addresses.subnet]} up
link add s{index} type veth peer name trunk0 netns {name}
link set s{index} master secondary up
""",
    )
    await netns.batch(
        name,
        f"""\
addr add {addresses.management}/16 dev mgmt0
link set mgmt0 address {netns.mac_of(name, "mgmt0")} up
link set eth0 address {netns.mac_of(name, "eth0")} up
""",
    )
    # Enable forwarding, as on a real Node. The agent sets the other sysctls it needs.
    sysctls = {"net/ipv4/ip_forward": "1", "net/ipv6/conf/all/forwarding": "1"}
    if datapath == "userspace":
        # OVS only taps eth0, so the kernel also sees its packets and would answer ARP for br-phy's IP with
        # the wrong MAC. No route uses eth0, so strict rp_filter drops all IPv4 on it.
        sysctls |= {
            "net/ipv4/conf/eth0/arp_ignore": "8",
            "net/ipv4/conf/eth0/rp_filter": "1",
            "net/ipv6/conf/eth0/disable_ipv6": "1",
        }
    await netns.write_sysctls(name, sysctls)


async def remove_node(control: str, name: str, index: int, journal: Journal) -> None:
    """Remove a node's veth pairs and namespace.

    The links are deleted explicitly because the kernel destroys namespaces asynchronously, and a new node
    with the same index needs their names.
    """
    for link in (f"m{index}", f"u{index}", f"s{index}"):
        await run(["ip", "-n", control, "link", "del", link], check=False)
    await netns.remove(name, journal)


async def plug(control: str, index: int, state: str) -> None:
    """Set the bridge side of a node's veth pairs ``up`` or ``down``."""
    await netns.batch(control, "".join(f"link set {link}{index} {state}\n" for link in "mus"))


def _underlay_device(datapath: str) -> str:
    return "br-phy" if datapath == "userspace" else "eth0"


async def remove_underlay_addresses(name: str, addresses: NodeAddresses, datapath: str) -> None:
    """Remove the node's own addresses. The kernel also removes the routes that depend on them."""
    device = _underlay_device(datapath)
    await netns.batch(
        name, "".join(f"addr del {each} dev {device}\n" for each in addresses.underlay_prefixed)
    )


async def address_underlay(name: str, addresses: NodeAddresses, datapath: str) -> None:
    """Put the node's own address on br-phy (which vswitchd has made by now), or on eth0."""
    device = _underlay_device(datapath)
    commands = f"link set {device} mtu {UNDERLAY_MTU} up\n"
    for address in addresses.underlay_prefixed:
        commands += f"addr replace {address} dev {device}{' nodad' if ':' in address else ''}\n"
    await netns.batch(name, commands)


async def connect_router(
    control: str,
    name: str,
    addresses: NodeAddresses,
    family: str,
    subnets: int,
    bridging: bool = False,
    cluster: int = 1,
) -> None:
    """Set the node's default route. With two subnets or bridging, the router also learns its Pod CIDRs."""
    to_router = (address.partition("/")[0] for address in routers(addresses.subnet, family, subnets, cluster))
    await netns.batch(name, "".join(f"route replace default via {address}\n" for address in to_router))
    if subnets == 1 and not bridging:
        return
    to_pods = zip(addresses.pod_cidrs, addresses.underlay, strict=True)
    await netns.batch(control, "".join(f"route replace {cidr} via {address}\n" for cidr, address in to_pods))


async def remove_pod_routes(control: str, addresses: NodeAddresses) -> None:
    """Remove the router's static routes to a node's Pods, if it has any. Routes from BGP stay."""
    for cidr in addresses.pod_cidrs:
        await run(["ip", "-n", control, "route", "del", cidr, "proto", "boot"], check=False)
