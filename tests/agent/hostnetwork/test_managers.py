"""The real ufw and firewalld, in their own network and mount namespaces.

Their packages are only unpacked, so that they never manage this machine. To test other versions, set
ANTREA_FIREWALL_PACKAGES to a directory with their .deb files.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest

from agent.features.hostnetwork.firewall import reload_finding
from agent.host.firewall.allowed import MAX_NODE_CIDRS, covering_cidrs
from agent.host.firewall.reconciler import Firewall
from tests.agent.hostnetwork.network import ALLOWED, NODE, PEER, REMOTE, Network, add_egress_subnet, connects
from tests.support.ovs import run
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

START_BUS = """
for directory in /run /var/log; do mount -n -t tmpfs none $directory; done
for directory in etc usr; do
    mkdir /run/$directory /run/$directory.work
    mount -n -t overlay none /$directory \
        -o lowerdir=$1/$directory:/$directory,upperdir=/run/$directory,workdir=/run/$directory.work
done
[ ! -d $1/lib/ufw ] || cp -r $1/lib/ufw /lib/
cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw/
rm -rf /usr/share/dbus-1/system-services
mkdir /run/dbus
exec dbus-daemon --system --nofork --nopidfile --nosyslog --print-address
"""


class Machine:
    def __init__(self, pid: int) -> None:
        self._enter = [
            "nsenter",
            f"--target={pid}",
            "--mount",
            "--net",
            "env",
            "-i",
            "PATH=/usr/sbin:/usr/bin",
        ]

    def run(self, command: str, check: bool = True) -> str:
        return run(*self._enter, *shlex.split(command), check=check, timeout=120).strip()

    @contextmanager
    def firewalld(self) -> Iterator[None]:
        with subprocess.Popen(
            [*self._enter, "firewalld", "--nofork", "--nopid", "--log-target=console"]
        ) as daemon:
            try:
                wait_until(
                    lambda: self.run("firewall-cmd --state", check=False), equals="running", timeout=30
                )
                yield
            finally:
                daemon.terminate()


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if not shutil.which("dbus-daemon") or not Path("/usr/lib/python3/dist-packages/firewall").exists():
        pytest.skip(
            "needs the packages dbus, python3-firewall and python3-nftables: run tools/setup --kernel"
        )
    root = tmp_path_factory.mktemp("firewalls")
    if not (packages := os.environ.get("ANTREA_FIREWALL_PACKAGES")):
        subprocess.run(["apt-get", "download", "firewalld", "python3-firewall", "ufw"], cwd=root, check=True)
    for package in Path(packages or root).glob("*.deb"):
        run("dpkg", "--extract", str(package), str(root))
    return root


@pytest.fixture
def host() -> Iterator[Path]:
    """Yield the directory for the host's /proc. A socket below ``tmp_path`` would exceed the length limit."""
    with tempfile.TemporaryDirectory() as directory:
        yield Path(directory)


@pytest.fixture
def machine(net: Network, unpacked: Path, host: Path) -> Iterator[Machine]:
    command = net.node.command("unshare", "--mount", "sh", "-ec", START_BUS, "sh", str(unpacked))
    with subprocess.Popen(command, stdout=subprocess.PIPE) as bus:
        try:
            assert bus.stdout
            assert bus.stdout.readline()
            (host / "proc").mkdir()
            (host / "proc/1").symlink_to(f"/proc/{bus.pid}")
            net.firewall = Firewall(host)
            yield Machine(bus.pid)
        finally:
            bus.terminate()


def assert_repaired(net: Network) -> None:
    assert net.reconcile() == []
    net.assert_forwards(True)
    net.assert_only_own_ports_are_open()
    assert not net.needs_tracking()
    assert net.passes_untracked_tunnel_packets()
    before = net.fingerprint()
    assert net.reconcile() == []
    assert net.fingerprint() == before


@pytest.mark.parametrize("backend", ["nft", "legacy"])
def test_ufw(net: Network, machine: Machine, backend: str) -> None:
    for name in (
        f"{family}tables{suffix}" for family in ("ip", "ip6") for suffix in ("", "-restore", "-save")
    ):
        machine.run(f"ln -sf xtables-{backend}-multi /usr/sbin/{name}")
    machine.run("ufw --force enable")
    net.assert_forwards(False)
    assert f"The iptables-{backend} chain FORWARD drops Pod traffic" in " ".join(net.reconcile(None))
    for command in ("route deny 25/tcp", "reload", "default reject routed"):
        machine.run(f"ufw {command}")
        assert_repaired(net)
        assert not connects(net.pod.path, net.outside.path, PEER[0], 25, expected=False)
    for command in ("route allow in on antrea-gw0", "route allow out on antrea-gw0", "allow 6081/udp"):
        machine.run(f"ufw {command}")
    assert net.reconcile(None) == []
    net.assert_forwards(True)


def test_firewalld(net: Network, machine: Machine, host: Path) -> None:
    assert net.reconcile() == []
    with machine.firewalld():
        net.assert_forwards(False)
        assert net.reconcile(None)[0].startswith("firewalld drops Pod traffic")
        machine.run("firewall-cmd --add-port=6443/tcp")
        machine.run("firewall-cmd --add-interface=eth0")
        assert_repaired(net)
        for client in (net.outside, net.pod):
            assert connects(client.path, net.node.path, NODE[0], 6443)
        machine.run("firewall-cmd --add-rich-rule='rule port port=10350 protocol=tcp drop'")
        assert not connects(net.outside.path, net.node.path, NODE[0], 10350, expected=False)
        machine.run("firewall-cmd --reload")
        assert_repaired(net)
    with machine.firewalld():
        assert_repaired(net)
        machine.run("firewall-cmd --set-default-zone=trusted")
        assert net.reconcile() == []
        before = net.fingerprint()
        assert net.reconcile() == []
        assert net.fingerprint() == before
        assert all(connects(net.pod.path, net.node.path, ip, 2379) for ip in NODE)
        machine.run("firewall-cmd --set-default-zone=public")

        assert net.reconcile(None)[0].startswith("firewalld drops Pod traffic")
        net.assert_forwards(False)
        assert machine.run("find /etc/firewalld -name antrea*.xml") == ""
        machine.run("firewall-cmd --zone=trusted --add-interface=antrea-gw0")
        machine.run("firewall-cmd --add-port=6081/udp")
        assert net.reconcile(None) == net.reconcile() == []
        assert machine.run("firewall-cmd --get-zone-of-interface=antrea-gw0") == "trusted"

        net.firewall = Firewall(host, asymmetric_ipv6=True)
        assert "IPv6_rpfilter=no" in net.reconcile()[0]
        machine.run("rm /run/dbus/system_bus_socket")
        assert net.reconcile(None)[0].startswith("Cannot configure firewalld")


def test_firewalld_keeps_runtime_direct_rules_and_ip_sets_and_names_what_it_loses(
    net: Network, machine: Machine
) -> None:
    def runtime_settings() -> list[str]:
        queries = [f"--direct --get-all-{kind}" for kind in ("chains", "rules", "passthroughs")]
        return [machine.run(f"firewall-cmd {each}") for each in (*queries, "--ipset=banned --get-entries")]

    def closed_ports() -> list[int]:
        return [
            port
            for port in (6443, 10350)
            if not connects(net.outside.path, net.node.path, NODE[0], port, expected=False)
        ]

    for command in (
        "--new-ipset=banned --type=hash:ip",
        "--ipset=banned --add-entry=198.51.100.1",
        "--new-ipset=expiring --type=hash:ip --option=timeout=600",
        "--direct --add-rule ipv4 filter INPUT 1 -p tcp --dport 25 -j DROP",
    ):
        machine.run(f"firewall-offline-cmd {command}")
    with machine.firewalld():
        machine.run("iptables -N foreign")  # the reload deletes it, so that a rule cannot be restored
        for command in (
            "--add-port=6443/tcp --timeout=1h",
            "--ipset=banned --remove-entry=198.51.100.1",
            "--ipset=banned --add-entry=198.51.100.2",
            "--direct --remove-rule ipv4 filter INPUT 1 -p tcp --dport 25 -j DROP",
            "--direct --add-chain ipv4 filter bans",
            "--direct --add-rule ipv4 filter bans 0 -p tcp --dport 6443 -j REJECT",
            "--direct --add-rule ipv4 filter INPUT 0 -j bans",
            "--direct --add-passthrough ipv4 -I INPUT -p tcp --dport 10350 -j REJECT",
        ):
            machine.run(f"firewall-cmd {command}")
        before = runtime_settings()
        machine.run("firewall-cmd --direct --add-rule ipv4 filter INPUT 2 -j foreign")
        assert net.reconcile() == []
        assert runtime_settings() == before
        assert closed_ports() == [6443, 10350]
        assert "198.51.100.2" in machine.run("nft list set inet firewalld banned")
        assert reload_finding(net.firewall.losses).cause.endswith(
            "could not restore any timeouts of the runtime settings in the zone public; some direct rules; "
            "the entries of the IP set expiring."
        )


def test_firewalld_stays_open_to_nodes_after_a_reload_and_during_a_join(
    net: Network, machine: Machine
) -> None:
    def reconcile(count: int) -> list[str]:
        nodes = covering_cidrs([ip_address(PEER[0]) + 2 * n for n in range(count)])
        return net.reconcile(replace(ALLOWED, nodes=nodes))

    def is_open() -> bool:
        return connects(net.outside.path, net.node.path, NODE[0], 10351, source=PEER[0])

    with machine.firewalld(), ThreadPoolExecutor(1) as pool:
        assert net.reconcile(replace(ALLOWED, nodes=None))[0].startswith("firewalld drops")
        assert reconcile(MAX_NODE_CIDRS) == []
        machine.run("firewall-cmd --reload")
        assert is_open()
        assert reconcile(MAX_NODE_CIDRS) == []
        assert "set " not in net.node.run("nft", "list sets")  # it could crash an older nft
        joining = pool.submit(reconcile, MAX_NODE_CIDRS + 1)  # replaces every subnet
        wait_until(lambda: not is_open() or joining.done(), timeout=120)
        assert joining.done()
        assert joining.result() == []
        assert is_open()
        assert reconcile(0)[0].startswith("firewalld drops tunnel packets")
        assert not is_open()
        machine.run("firewall-cmd --reload")
        assert not is_open()


def test_firewalld_filter_that_drops_egress_replies_is_reported(
    net: Network, machine: Machine, host: Path
) -> None:
    net.firewall = Firewall(host, egress=True)
    net.node.run("sysctl", "net.ipv4.conf.eth0.rp_filter=2")
    with machine.firewalld():
        assert_repaired(net)
        assert net.firewall.losses == set()
        add_egress_subnet(net)
        assert not connects(net.pod.path, net.outside.path, REMOTE[1], expected=False)
        [problem] = net.reconcile()
        assert f"Egress replies from beyond the gateway {PEER[1]}. Set IPv6_rpfilter=no" in problem
        machine.run("sed -i s/^IPv6_rpfilter=.*/IPv6_rpfilter=no/ /etc/firewalld/firewalld.conf")
        machine.run("firewall-cmd --reload")
        assert net.reconcile() == []
        assert connects(net.pod.path, net.outside.path, REMOTE[1])
