"""The default installation on stock Debian Nodes, from `antctl install` to `antctl uninstall`.

The tests run in order, and each leaves its changes to the next. node-1 has Debian 12 with systemd-networkd,
and node-2 has Debian 13 with NetworkManager.
"""

from __future__ import annotations

import pytest

from tests.cluster.machine import MachineError
from tests.deploy.image import NAME
from tests.docs.pages import ROOT, code
from tests.support.waiting import wait_until
from tests.vm import paths
from tests.vm.cluster import MANIFESTS, GuestCluster
from tests.vm.guest import TIMEOUT, Guest

pytestmark = [pytest.mark.vm, pytest.mark.timeout(3600)]

# The administrator opens SSH and the ports in the Kubernetes documentation, and nothing for Antrea.
ENABLE = {
    "ufw": "ufw allow 22,10250,30000:32767/tcp; ufw --force enable",
    "firewalld": """firewall-offline-cmd --add-port=10250/tcp --add-port=30000-32767/tcp
        systemctl enable --now firewalld""",
}
RELOAD = {"ufw": "ufw reload", "firewalld": "firewall-cmd --reload"}
DISABLE = {"ufw": "ufw disable", "firewalld": "systemctl disable --now firewalld"}
DROPS = {
    "ufw": "iptables -S FORWARD | grep -x -- '-P FORWARD DROP'",
    "firewalld": "nft list chain inet firewalld filter_FORWARD | grep reject",
}
MANAGER_RELOAD = {"systemd-networkd": "networkctl reload", "NetworkManager": "nmcli general reload"}
NODE_POLICY = """
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: no-kubelet}
spec:
  priority: 5
  appliedTo: [{nodeSelector: {}}]
  ingress: [{action: Reject, from: [{nodeSelector: {}}], ports: [{protocol: TCP, port: 10250}]}]
"""


def install(cluster: GuestCluster, *arguments: str, status: int = 0) -> str:
    done = cluster.antctl("install", "--image", NAME, *arguments, check=False)
    print(done.stderr, done.stdout)
    assert done.returncode == status
    return done.stderr + done.stdout


def wait_for_problem(cluster: GuestCluster, *words: str) -> None:
    def report() -> str:
        done = cluster.antctl("status", check=False)
        return " ".join(done.stdout.split()) if done.returncode == 1 else ""

    wait_until(lambda: all(map(report().__contains__, words)), report, timeout=300, interval=5)


def remove_modules(node: Guest, *patterns: str) -> None:
    """Make kernel modules unloadable."""
    node.shell('for name; do find /lib/modules/ -name "$name.ko*" -exec mv {} {}.off ";"; done', *patterns)


def test_install_names_a_missing_kernel_module_and_changes_nothing(cluster):
    node = cluster.nodes[0]
    remove_modules(node, "geneve")
    assert "CONFIG_GENEVE" in install(cluster, status=1)
    assert "antrea" not in cluster.kubectl("get", "-A", "daemonsets,crds", "-o", "name")
    node.shell('for file in $(find /lib/modules/ -name "*.off"); do mv "$file" "${file%.off}"; done')


def test_default_installation_uses_the_kernel_datapath_and_kube_proxy(cluster):
    assert "They reached each other and the Kubernetes API" in install(cluster)
    cluster.shell("ip -d link show antrea-gw0 | grep openvswitch; test -x /usr/lib/cni/antrea")
    assert "\n  proxyAll: true" not in cluster.kubectl(
        "-n", "kube-system", "get", "configmap/antrea-config", "-o", r"jsonpath={.data.antrea-agent\.conf}"
    )
    cluster.kubectl("apply", "-f", MANIFESTS / "web.yaml")
    cluster.kubectl("wait", "--for=condition=Ready", "--timeout=9m", "pods", "--all")
    paths.wait_until_right(cluster)


def test_full_size_packets_cross_the_tunnel(cluster):
    body = cluster.kubectl("exec", "web-1", "--", "/bin/busybox", "wget", "-qO-", "http://web-2/large")
    assert len(body) == 2**20


# kube-proxy removes the rules of IPVS mode only when it starts in nftables mode.
@pytest.mark.parametrize("mode", ["ipvs", "nftables", "iptables"])
def test_all_paths_work_in_each_mode_of_kube_proxy(cluster, mode):
    cluster.set_kube_proxy_mode(mode)
    paths.wait_until_right(cluster)


def test_all_paths_work_after_network_managers_reload_and_restart(cluster):
    cluster.on_each(
        lambda node: node.shell(
            f"{MANAGER_RELOAD[node.network_manager]}; systemctl restart {node.network_manager}"
        )
    )
    paths.wait_until_right(cluster)


def test_status_names_a_native_nftables_chain_that_drops_pod_traffic(cluster):
    node = cluster.nodes[1]
    node.shell(
        "nft 'table inet mine { chain strict { type filter hook forward priority 0; policy drop; }; }'"
    )
    wait_for_problem(cluster, "node-2", "strict", "accept")
    node.shell("systemctl restart nftables")  # Debian's configuration flushes all tables
    cluster.wait_until_healthy()
    paths.wait_until_right(cluster)


def test_status_names_a_runtime_that_looks_for_plugins_elsewhere(cluster):
    change = 'sed -i "s,$1,$2," /etc/containerd/config.toml; systemctl restart containerd'
    cluster.nodes[0].shell(change, "/usr/lib/cni", "/srv/cni")
    wait_for_problem(cluster, "node-1", "/srv/cni", "--cni-bin-dir")
    cluster.nodes[0].shell(change, "/srv/cni", "/usr/lib/cni")
    cluster.wait_until_healthy()


@pytest.mark.parametrize("firewalls", [("firewalld", "ufw"), ("ufw", "firewalld")], ids="-".join)
def test_all_paths_work_after_firewalls_start_reload_and_restart(cluster, firewalls):
    def run(scripts: dict[str, str]) -> None:
        cluster.on_each(lambda node: node.shell(scripts[firewalls[node.number - 1]]))

    run({"ufw": DISABLE["firewalld"], "firewalld": DISABLE["ufw"]})
    for step in (ENABLE, RELOAD, {name: f"systemctl restart {name}" for name in firewalls}):
        run(step)
        wait_until(lambda: run(DROPS), equals=None, timeout=TIMEOUT, interval=3, ignoring=MachineError)
        paths.wait_until_right(cluster)
    cluster.wait_until_healthy()


def test_nodes_reboot_with_firewalls_and_one_with_legacy_iptables_and_no_fib_or_fwd(cluster):
    first = cluster.nodes[0]
    remove_modules(first, "nft_fib*", "nft_fwd_netdev")
    first.shell(
        "for name in iptables ip6tables; do update-alternatives --set $name /usr/sbin/$name-legacy; done"
    )
    cluster.on_each(Guest.reboot)
    paths.wait_until_right(cluster, TIMEOUT)
    cluster.wait_until_healthy()
    cluster.kubectl("wait", "--for=condition=Ready", "--timeout=9m", "pod/guarded")
    assert "Without nftables fib" in cluster.agent_log(first)
    assert "ANTREA-FORWARD" in first.shell("iptables-legacy -S FORWARD")


def test_agents_restart_with_wireguard_beside_another_programs_nftables_set(cluster):
    cluster.shell("nft 'table inet fail2ban { set banned { type ipv4_addr; }; }'")
    settings = (
        "trafficEncryptionMode=wireGuard",
        f"podCIDRs={cluster.plane.pods}",
        "featureGates.NodeNetworkPolicy=true",
    )
    install(cluster, *(f"--set={each}" for each in settings))
    paths.wait_until_right(cluster)


def test_node_policy_is_enforced_and_the_hosts_nft_can_list_it(cluster):
    def kubelets() -> list[str]:
        ask = 'busybox nc -w 10 "$1" 10250 </dev/null && echo -n open || echo -n closed'
        return cluster.on_each(lambda node: node.shell(ask, cluster.nodes[2 - node.number].address))

    assert kubelets() == ["open", "open"]
    cluster.kubectl("apply", "-f", "-", input=NODE_POLICY)
    wait_until(kubelets, equals=["closed", "closed"], timeout=180, interval=3)
    assert all("table inet antrea-policies" in listing for listing in cluster.shell("nft list ruleset"))


def test_unit_loads_the_saved_node_policy_before_the_network_starts(cluster):
    def install_and_reboot(node: Guest) -> None:
        for file in (ROOT / "deploy/node-policies").iterdir():
            write = 'mkdir -p deploy/node-policies; printf %s "$2" >"deploy/node-policies/$1"'
            node.shell(write, file.name, file.read_text())
        node.shell(*code("tasks/node-policies.md", "Load the rules before the network starts"))
        node.shell("grep -q 10250 /var/lib/antrea/node-policies.nft")
        node.reboot()

    cluster.on_each(install_and_reboot)
    for node in cluster.nodes:
        assert "Loaded /var/lib/antrea/" in node.shell("journalctl -b -t antrea-node-policies")
        show = 'systemctl show --value -p "ExecMain$1TimestampMonotonic" "$2"'
        loaded = int(node.shell(show, "Exit", "antrea-node-policies"))
        assert 0 < loaded < int(node.shell(show, "Start", node.network_manager))
        assert "dport 10250" in node.shell("nft list table inet antrea-policies")
    paths.wait_until_right(cluster, TIMEOUT)
    cluster.wait_until_healthy()


def test_agent_restores_and_logs_the_routing_rules_that_systemd_networkd_deletes(cluster):
    first = cluster.nodes[0]
    rules = cluster.shell("ip rule | sort")
    cluster.on_each(lambda node: node.shell(f"systemctl restart {node.network_manager}"))
    wait_until(lambda: "rule of routing table 140" in cluster.agent_log(first), timeout=180, interval=3)
    wait_until(lambda: cluster.shell("ip rule | sort"), equals=rules, interval=3)
    paths.wait_until_right(cluster)


def test_uninstall_leaves_no_device_rule_or_plugin(cluster):
    cluster.kubectl("delete", "-f", MANIFESTS / "web.yaml")
    print(cluster.antctl("uninstall", "--yes").stderr)
    state = """{ ip -brief link; nft list tables; iptables-save -t filter
        ls -R /etc/cni/net.d /usr/lib/cni
        find /etc/firewalld; } | grep -iE 'antrea|ovs' || true"""
    assert cluster.shell(state) == ["", ""]
    assert cluster.shell("ls -A /var/lib/antrea") == ["", ""]
