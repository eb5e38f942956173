"""What migrate_node removes from a Node, in real network namespaces."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from agent.container.migration import command, plugins, undo
from tests.support.ovs import Namespace
from tests.support.podnet import inside
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab

PODS = "192.168.0.0/22"
API = "198.51.100.1"
LAN = """
    ip address add 192.168.1.10/24 dev eth0
    ip route add default via 192.168.1.1"""
STATE = """
    ip -brief address | sed 's/fe80[^ ]*//; s/ *$//'; ip -4 route show table all; ip -6 route | sed /fe80/d
    ip neighbour show nud permanent; iptables -S; iptables -t nat -S; nft list tables"""


@dataclass
class Host:
    namespace: Namespace
    root: Path

    def shell(self, script: str) -> str:
        return self.namespace.run("sh", "-ec", script)

    def configure(self, plugin: dict, name: str = "10-old.conflist") -> None:
        (self.root / "etc/cni/net.d" / name).write_text(json.dumps({"plugins": [plugin]}))

    def remove(self, plugin: str, *flags: str, api: str = "") -> Result:
        """Run the steps of a cut-over. They run in this process, so that a test can shorten the timeout."""
        common = [f"--host={self.root}", "--gateway=antrea-gw0", "--bridge=br-int", f"--pod-cidr={PODS}"]
        steps = ["remove-bridges", "remove-plugin", f"--name={plugin}", *flags]
        with inside(self.namespace.path):
            return CliRunner().invoke(command.main, [*common, *steps], env={"ANTREA_API_SERVERS": api})


@pytest.fixture
def router() -> Iterator[Namespace]:
    with Namespace(f"migration-router-{os.getpid()}") as made:
        made.run("sh", "-ec", f"ip address add {API}/32 dev lo")
        yield made


@pytest.fixture
def api(router: Namespace, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.setattr(undo, "RECONNECT_TIMEOUT", 2)
    with inside(router.path):
        server = socket.create_server((API, 6443))
    with server:
        yield f"https://{API}:6443"


@pytest.fixture
def host(router: Namespace, tmp_path: Path) -> Iterator[Host]:
    (tmp_path / "etc/cni/net.d").mkdir(parents=True)
    with Namespace(f"migration-node-{os.getpid()}") as made:
        made.run("sh", "-ec", f"ip link add eth0 up type veth peer name lan netns {router.name}")
        router.run("sh", "-ec", "ip link set lan up; ip address add 192.168.1.1/24 dev lan")
        yield Host(made, tmp_path)


@pytest.mark.parametrize("plugin", [*plugins.PLUGINS, "another CNI plugin"])
def test_networks_of_the_host_stay_although_they_are_in_the_pod_cidrs(host: Host, plugin: str) -> None:
    host.configure({"type": "bridge", "bridge": "old0"})
    host.configure({"type": "bridge", "bridge": "podman0"}, "87-podman.conflist")
    host.shell(f"""{LAN}
        ip link add podman0 type bridge; ip address add 192.168.2.1/24 dev podman0
        ip route add 192.168.3.0/25 via 192.168.1.1
        ip route add blackhole 192.168.3.128/25
        ip route add 192.168.50.0/24 via 192.168.1.1 proto bird
        nft add table inet calibre""")
    before = host.shell(STATE)
    assert host.remove(plugin, "--pool=192.168.0.0/16", "--device=eth0").exit_code == 0
    assert host.shell(STATE) == before


@pytest.mark.parametrize(
    ("configuration", "bridge", "setup", "is_deleted"),
    [
        ({"type": "flannel", "delegate": {"isDefaultGateway": True}}, "cni0", "", True),
        ({"type": "flannel", "delegate": {"bridge": "pods"}}, "pods", "", True),
        ({"type": "bridge", "bridge": "kube-bridge"}, "kube-bridge", "", True),
        ({"type": "ptp"}, "cni0", "", False),
        ({"type": "bridge"}, "cni0", "ip route add default via 192.168.1.1", False),
        ({"type": "bridge"}, "cni0", "ip link add uplink master cni0 type vxlan id 1 dstport 4789", False),
    ],
)
def test_bridge_is_deleted_only_if_the_plugin_names_it_and_it_connects_only_pods(
    host: Host, configuration: dict, bridge: str, setup: str, is_deleted: bool
) -> None:
    host.configure(configuration)
    host.shell(f"""
        ip link add {bridge} up type bridge; ip link set eth0 master {bridge}
        ip address add 192.168.1.10/24 dev {bridge}; {setup}""")
    assert host.remove("another CNI plugin").exit_code == 0
    assert (bridge not in host.shell("ip link")) == is_deleted
    assert ("192.168.1.10" not in host.shell("ip address")) == is_deleted


def test_calicos_state_is_removed_while_the_api_stays_reachable(host: Host, api: str) -> None:
    host.shell(f"""{LAN}
        ip link add tunl0 up type veth peer name unused; ip link set unused up
        ip route add 203.0.113.0/24 via 192.168.1.1 proto bird
        iptables -N HOST; iptables -t nat -N HOST""")
    before = host.shell(STATE)
    host.shell("""
        ip address add 192.168.64.1/32 dev tunl0
        ip link add vxlan.calico up type vxlan id 1 dstport 4789
        ip route add blackhole 192.168.64.0/26 proto 80
        ip route add blackhole 192.168.65.0/26 proto bird
        ip route add 192.168.2.64/26 via 192.168.1.11 proto bird
        iptables -N cali-FORWARD; iptables -A FORWARD -j cali-FORWARD
        nft add table ip calico""")
    assert host.remove("Calico", "--pool=192.168.0.0/16", api=api).exit_code == 0
    assert host.shell(STATE) == before


def test_unknown_device_is_cleared_only_if_the_user_names_it(host: Host) -> None:
    host.shell("""
        ip link add overlay up type vxlan id 1 dstport 4789
        ip address add 192.168.0.1/32 dev overlay; ip address add 203.0.113.1/32 dev overlay
        ip address add 192.168.0.2 peer 192.168.0.9/32 dev overlay
        ip address add 192.168.3.1/24 dev overlay; ip address add 192.168.3.2/24 dev overlay
        ip route add 192.168.2.0/26 dev overlay""")

    def remaining() -> list[str]:
        with inside(host.namespace.path):
            return plugins.foreign_routes([ip_network(PODS)], "antrea-gw0")

    assert remaining() == ["192.168.0.9", "192.168.2.0/26", "192.168.3.0/24"]
    assert host.remove("another CNI plugin", "--device=overlay").exit_code == 0
    assert remaining() == []
    assert host.shell("ip -4 -brief address show overlay").split()[2:] == ["203.0.113.1/32"]


PATHS_TO_THE_API = {
    "route": """
        ip address add 192.168.1.10/24 dev eth0
        ip route add blackhole 198.51.1.0/26 proto bird; ip route add blackhole 198.51.2.0/26 proto 80
        ip route add 198.51.100.0/24 via 192.168.1.1 proto bird""",
    "peer": """
        ip link set eth0 down; ip link set eth0 name wireguard.cali up
        ip address add 192.168.1.10 peer 192.168.1.1/32 dev wireguard.cali
        ip route add default via 192.168.1.1""",
    "device": """
        ip link set eth0 down; ip link set eth0 name wireguard.cali up
        ip address add 192.168.1.10/24 dev wireguard.cali; ip address add fd00::10/64 dev wireguard.cali nodad
        ip neighbour add 192.168.1.99 lladdr 02:00:00:00:00:99 dev wireguard.cali nud permanent
        ip route add default via 192.168.1.1; ip route add default via fd00::1
        ip route add 203.0.113.0/24 table 7 nexthop via 192.168.1.1 nexthop via 192.168.1.2""",
    "nexthop": """
        ip link set eth0 down; ip link set eth0 name wireguard.cali up
        ip address add 192.168.1.10/24 dev wireguard.cali
        ip nexthop add id 5 via 192.168.1.1 dev wireguard.cali; ip route add default nhid 5
        ip nexthop add id 6 via 192.168.1.2 dev wireguard.cali
        ip nexthop add id 7 group 5/6; ip route add 203.0.113.0/24 nhid 7 metric 20""",
    "chain": f"""{LAN}
        iptables -N cali-OUTPUT; iptables -A cali-OUTPUT -m comment --comment 'two words' -j ACCEPT
        iptables -A OUTPUT -p udp -j ACCEPT; iptables -A OUTPUT -j cali-OUTPUT; iptables -A OUTPUT -j DROP""",
    "table": f"""{LAN}
        iptables -A OUTPUT -m mark ! --mark 1 -j DROP
        nft 'add table ip calico; add chain ip calico out {{ type filter hook output priority -200; }}'
        nft add rule ip calico out meta mark set 1""",
}


@pytest.mark.parametrize("path", PATHS_TO_THE_API)
def test_step_that_disconnects_the_node_from_the_api_is_undone(host: Host, api: str, path: str) -> None:
    host.configure({"type": "calico"})
    host.shell(f"{PATHS_TO_THE_API[path]}\niptables -N cali-FORWARD; iptables -A FORWARD -j cali-FORWARD")
    before = host.shell(STATE)
    result = host.remove("Calico", "--pool=198.51.0.0/16", api=f"https://192.168.1.1:1 {api}")
    assert result.exit_code == 1
    assert f"lost its connection to the Kubernetes API at {api}, and has undone the step" in result.output
    assert host.shell(STATE) == before
    assert (host.root / "etc/cni/net.d/10-old.conflist").exists()
    with inside(host.namespace.path):
        socket.create_connection((API, 6443), timeout=60).close()


def test_sigterm_does_not_prevent_the_undo(host: Host, api: str) -> None:
    host.shell(PATHS_TO_THE_API["route"])
    before = host.shell(STATE)
    program = (
        "from agent.container.migration import command, undo; undo.RECONNECT_TIMEOUT = 10; command.main()"
    )
    flags = [f"--host={host.root}", "--gateway=a", "--bridge=b", f"--api-server={api}"]
    step = ["remove-plugin", "--name=Calico", "--pool=198.51.0.0/16"]
    with subprocess.Popen(host.namespace.command(sys.executable, "-c", program, *flags, *step)) as process:
        wait_until(lambda: process.poll() or "198.51" not in host.shell("ip route"), "the routes are removed")
        process.terminate()
    assert process.returncode != 0
    assert host.shell(STATE) == before


def test_nothing_is_removed_if_no_api_server_responds(host: Host, api: str) -> None:
    host.shell("ip link add vxlan.calico type vxlan id 1 dstport 4789")
    assert f"cannot connect to the Kubernetes API at {api}" in host.remove("Calico", api=api).output
    assert "vxlan.calico" in host.shell("ip link")
