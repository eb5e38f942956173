"""Start the hosts that share the nodes' network: a web server, a BGP router and a VLAN router."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tests.cluster import images, programs
from tests.cluster.cluster import Cluster
from tests.cluster.machine import Machine

SERVER_ADDRESS = "172.30.0.100"
# The FQDN cases use public names. The cluster's DNS resolves them to addresses of the web server.
NAMES = (
    "github.com", "docs.github.com", "api.github.com", "wayfair.com", "stackoverflow.com", "facebook.com",
)  # fmt: skip
HOSTS = {name: f"172.30.0.{101 + number}" for number, name in enumerate(NAMES)}
BGP_ROUTER, BGP_ROUTER_ADDRESS = "frr", "172.30.0.99"
VLAN_GATEWAYS = {11: "192.168.241.1/24", 12: "192.168.242.1/24"}  # of the suite's IPPools
START_FRR = """
ip route delete default  # Pods must be reachable only through the routes that BGP provides
mkdir /run/root
mount --bind "$1" /run/root
cd /run/root
touch dev/null
mount --bind /dev/null dev/null
echo frr:x:100:100::/:/bin/false >>etc/passwd
printf 'frr:x:100:\\nfrrvty:x:101:frr\\n' >>etc/group
echo 'no service integrated-vtysh-config' >etc/frr/vtysh.conf  # `write memory` would need watchfrr
rm etc/frr/frr.conf
echo 'account required pam_rootok.so' >etc/pam.d/other  # for vtysh; Debian's file includes generated ones
install -d -o 100 -g 100 etc/frr var/run/frr
for daemon in zebra bgpd; do
    chroot . "/usr/lib/frr/$daemon" --daemon --vty_port 0 >"/var/log/$daemon.log" 2>&1
done
"""
START_SWITCH = """
mkdir /run/openvswitch /var/log/openvswitch
cd /run/openvswitch
ovsdb-tool create conf.db
ovsdb-server conf.db --remote=punix:db.sock --detach --no-chdir --log-file
ovs-vswitchd --detach --log-file
ovs-vsctl add-br trunk -- set bridge trunk datapath_type=netdev
sysctl -qw net.ipv4.conf.all.arp_ignore=1  # each gateway responds only in its own VLAN
ip link set trunk master nodes up
"""
ADD_VLAN = """
ovs-vsctl add-port trunk "vlan$1" "tag=$1" -- set interface "vlan$1" type=internal
ip address add "$2" dev "vlan$1"
ip link set "vlan$1" up
"""


@contextmanager
def _host(cluster: Cluster, name: str, address: str) -> Iterator[Machine]:
    machine = Machine(name, cluster.directory / name)
    try:
        cluster.plane.connect(machine, address)
        yield machine
    finally:
        machine.end()


@contextmanager
def web_server(cluster: Cluster) -> Iterator[Machine]:
    with _host(cluster, "external", SERVER_ADDRESS) as machine:
        for address in HOSTS.values():
            machine.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        machine.spawn("http", programs.require("agnhost"), "netexec", "--http-port=80", "--udp-port=-1")
        yield machine


@contextmanager
def bgp_router(cluster: Cluster) -> Iterator[Machine]:
    """Run Debian's FRR, which the suite configures, in a chroot at the machine's /run/root."""
    with _host(cluster, BGP_ROUTER, BGP_ROUTER_ADDRESS) as machine:
        root = machine.directory / "root"
        images.add_tools(root, ("base-files", "usr-is-merged", "frr", "wget"))
        machine.shell(START_FRR, str(root))
        yield machine


def route_vlans(router: Machine) -> None:
    """Give the nodes' router an interface in each VLAN. OVS adds the tags, for kernels without 8021q."""
    router.shell(START_SWITCH)
    for vlan, gateway in VLAN_GATEWAYS.items():
        router.shell(ADD_VLAN, str(vlan), gateway)
