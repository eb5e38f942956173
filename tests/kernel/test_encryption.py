"""IPsec and WireGuard: pods reach one another, and nobody in between can read a packet of theirs.

The tests share one dual-stack lab, and are in the order that needs the fewest restarts of its agents. Its
pods talk all the time, and every frame between its nodes is looked at.
"""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.core.nodes.objects import WIREGUARD_ANNOTATION
from agent.features.encryption.ipsec.ports import port_name
from agent.net.wellknown import FLOWTABLE
from client.resources import CONFIG_MAPS, EGRESSES, EXTERNAL_IP_POOLS, NODES, PODS, SECRETS
from lab import apply
from lab.addressing import OUTSIDE
from lab.bootstrap import kubeadm_config
from lab.inventory import LabPod
from runtime import yamlwriting
from tests.deploy import monitoring
from tests.docs.reader import LabReader
from tests.e2e.egress_lists import ListedEgress, exchange
from tests.e2e.flowlab import collecting
from tests.e2e.test_egress import pool_and_egress
from tests.kernel import accelerated, containers, encrypted
from tests.kernel.encrypted import PATIENCE, Cluster, answers, connect, reaches
from tests.support.lab import command, print_logs
from tests.support.multicast import Host, delivers_once, new_group, reach
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]

PSK_IN_GRE: dict[str, Any] = {"tunnelType": "gre", "ipsec": {"authenticationMode": "psk"}}
MULTICAST: dict[str, Any] = {"multicast": {"enable": True}}
WIREGUARD: dict[str, Any] = {"trafficEncryptionMode": "wireGuard", **MULTICAST}


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    """At first with certificates, and Geneve."""
    with encrypted.cluster("ipsec", "dual", feature_gates={"IPsecCertAuth": True}) as made:
        yield made


@pytest.fixture
def cluster(shared: Cluster) -> Iterator[Cluster]:
    yield shared
    print_logs(shared.lab, 25)
    assert "readable" not in shared.underlay.seen()


def carries_whole_packets(cluster: Cluster, kind: str, *pods: LabPod) -> None:
    """Of the pods' MTU, in both families, and none in fragments."""
    cluster.established()
    assert "readable" not in cluster.underlay.seen()
    for address in cluster.b.ips:
        with connect(pods[0] if pods else cluster.a, address) as connection:
            assert answers(connection)
    assert cluster.underlay.seen() == {kind}


def encrypts_multicast(cluster: Cluster) -> None:
    sender, group = Host.of(cluster.a), new_group()
    with Host.of(cluster.b).join(group) as receiver:
        delivers_once(sender, receiver)
        sender.send(group, encrypted.SECRET)
        assert (encrypted.SECRET, sender.ip) in reach(sender, receiver)
    assert "readable" not in cluster.underlay.seen()


def leaves_by_egress(cluster: Cluster) -> None:
    """Pods of both Nodes leave with one address, and then with two."""

    def seen_as(pod: LabPod) -> bytes:
        with connect(pod, OUTSIDE[4], socket.SOCK_DGRAM) as asking:
            asking.settimeout(1.0)
            asking.send(b"?\n")
            try:
                return asking.recv(100).strip()
            except TimeoutError:
                return b""

    cluster.api(lambda client: apply.apply_all(client, pool_and_egress("secret", "172.31.0.140")))
    try:
        wait_until(lambda: seen_as(cluster.a) == seen_as(cluster.b) == b"172.31.0.140", timeout=PATIENCE)
    finally:
        cluster.api(lambda client: client.delete(EGRESSES.path("secret")))
        cluster.api(lambda client: client.delete(EXTERNAL_IP_POOLS.path("secret")))
    with ListedEgress(cluster.lab, "listed", ["172.31.0.141"], ["172.31.0.142"]) as egress:
        egress.prepare()
        egress.add(
            "listed", **egress.lists("ab"), destinations=[{"cidr": "172.31.0.0/24"}], strictEnforcement=True
        )
        egress.wait_until_seen_as("ab", "ab")
        pairs = egress.connections()
        egress.place("b", "node-1")
        egress.wait_for_status(a="node-1", b="node-1")
        exchange(pairs)


def keys(cluster: Cluster, node: str = "node-1") -> set[str]:
    return set(re.findall(r"spi (0xc\w+)", cluster.run(node, "ip xfrm state list nokeys")))


def kill_charon(cluster: Cluster, node: str) -> None:
    pid = (cluster.lab.directory.node(node).path / "ipsec-run" / "charon.pid").read_text()
    os.kill(int(pid), signal.SIGKILL)


def check_installation(cluster: Cluster) -> str:
    argv = [command("antctl"), "check", "installation", "--run", "ipsec|wireguard"]
    environment = {**os.environ, "KUBECONFIG": str(cluster.lab.kubeconfig)}
    done = subprocess.run(argv, env=environment, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def runs_in_containers(cluster: Cluster, overlay: str, kind: str, mode: str) -> None:
    """node-2 does, with a pod that its CNI server has attached."""
    with containers.agent_pod(cluster, "node-2", overlay) as pod:
        wait_until(lambda: f"{mode}: encrypted with node-1" in pod.log("antrea-agent"), timeout=PATIENCE)
        (new,) = cluster.pods(**{overlay: "node-2"})
        wait_until(lambda: reaches(new, cluster.a.ips[0]), timeout=PATIENCE)
        assert "readable" not in cluster.underlay.seen()
        with connect(new, cluster.a.ips[0]) as connection:
            assert answers(connection)
        assert cluster.underlay.seen() == {kind}
        pod.probe()
        # The lab's agent has another directory of address files, and would allocate this Pod's IP again.
        cluster.api(lambda client: client.delete(PODS.path(overlay, "default")))
        detached = rf"Detached container \w+ \(default/{overlay}\)"
        wait_until(lambda: re.search(detached, pod.log("antrea-agent")), timeout=PATIENCE)


def test_ipsec_with_certificates_in_geneve(cluster: Cluster) -> None:
    cluster.configure()
    carries_whole_packets(cluster, "ESP")
    cluster.reports("node-1", "True Established IPsec: encrypted with node-2")
    port = port_name("node-2")
    assert "remote_name=node-2" in cluster.run("node-1", f"ovs-vsctl get interface {port} options")
    counted = cluster.run("node-1", f"ovs-ofctl dump-ports br-int {port}")
    assert re.search(r"rx pkts=[1-9].*tx pkts=0,", counted, re.DOTALL), "it receives, and gets no floods"
    leaves_by_egress(cluster)


def test_a_connection_outlives_new_certificates(cluster: Cluster) -> None:
    cluster.configure()
    cluster.established()
    with connect(cluster.a, cluster.b.ips[0]) as connection:
        before, end = keys(cluster), cluster.metric("node-1", "ipsec_certificate_expiration_seconds")
        assert before
        cluster.api(lambda client: client.delete(SECRETS.path("antrea-ipsec-ca", "kube-system")))
        wait_until(lambda: answers(connection) and not keys(cluster) & before, timeout=PATIENCE)
        cluster.established()
        assert answers(connection)
    assert cluster.metric("node-1", "ipsec_certificate_expiration_seconds") > end
    assert monitoring.used_metrics("ipsec") == {"antrea_agent_ipsec_certificate_expiration_seconds"}


def test_a_connection_outlives_charon_vswitchd_and_the_agent(cluster: Cluster) -> None:
    cluster.configure()
    cluster.established()
    with connect(cluster.a, cluster.b.ips[0]) as connection:
        before = keys(cluster)
        kill_charon(cluster, "node-2")
        wait_until(lambda: answers(connection) and not keys(cluster) & before, timeout=PATIENCE)
        cluster.established()
        certificates = cluster.log("node-2").count("has a new certificate")
        cluster.lab.kill("node-2/ovs-vswitchd")
        cluster.restart_agents("node-2")
        cluster.established()
        assert answers(connection)
    assert cluster.log("node-2").count("has a new certificate") == certificates > 0


def test_a_deleted_ipsec_port_comes_back(cluster: Cluster) -> None:
    cluster.configure()
    cluster.established()
    port = port_name("node-1")
    cluster.run("node-2", f"ovs-vsctl del-port {port}")
    wait_until(lambda: port in cluster.run("node-2", "ovs-vsctl list-ports br-int"), timeout=PATIENCE)
    cluster.established()


def test_without_charon_packets_have_its_keys_or_are_dropped_and_counted(cluster: Cluster) -> None:
    cluster.configure()
    cluster.established()
    reasons = ("no_key", "unencrypted_out", "unencrypted_in", "unknown_node")
    before = {reason: cluster.dropped("node-1", reason) for reason in reasons}
    with connect(cluster.a, cluster.b.ips[0]) as connection:
        cluster.lab.stop_process("node-1/antrea-ipsec")
        try:
            assert answers(connection)
            for what in ("state", "policy"):
                cluster.run("node-1", f"ip xfrm {what} flush")
                assert not reaches(cluster.a, cluster.b.ips[0])
            assert not reaches(cluster.a, "10.10.99.2"), "a pod of a node that is not known yet"
            with connect(cluster.a, "172.31.0.1", socket.SOCK_DGRAM) as stranger:
                stranger.sendto(b"a tunnel's packet", ("172.31.0.1", 6081))
            cluster.reports("node-1", "False IKEDaemonDown")
        finally:
            cluster.lab.start_process("node-1/antrea-ipsec")
        cluster.established()
        assert answers(connection)
    wait_until(
        lambda: all(cluster.dropped("node-1", reason) > before[reason] for reason in reasons),
        timeout=PATIENCE,
    )


def test_the_containers_of_the_overlay_ipsec_certificates(cluster: Cluster) -> None:
    cluster.configure("node-1", tunnelType="gre")
    runs_in_containers(cluster, "ipsec-certificates", "ESP", "IPsec")


def test_ipsec_with_a_pre_shared_key_in_gre_and_a_node_with_another_key(cluster: Cluster) -> None:
    cluster.configure(**PSK_IN_GRE)
    carries_whole_packets(cluster, "ESP")
    assert not list(cluster.lab.directory.node("node-1").ovs.rglob("*.key"))
    new = 'a "new"\nkey'
    with connect(cluster.a, cluster.b.ips[0]) as connection, cluster.agent_with_key("node-2", new):
        sentence = "not established with node-2 (it has another pre-shared key"
        cluster.reports("node-1", f"False AuthenticationFailed IPsec: {sentence}")
        assert sentence in cluster.log("node-1")
        assert not reaches(cluster.a, cluster.b.ips[0])
        with cluster.agent_with_key("node-1", new):
            cluster.established()
            assert answers(connection)


def test_the_containers_of_the_overlay_ipsec(cluster: Cluster) -> None:
    cluster.configure("node-1", **PSK_IN_GRE)
    runs_in_containers(cluster, "ipsec", "ESP", "IPsec")


def test_a_new_key_is_rolled_out_pod_by_pod_while_the_old_one_carries(cluster: Cluster) -> None:
    cluster.configure(**PSK_IN_GRE)
    cluster.established()
    cluster.lab.stop_process("node-2/antrea-ipsec")
    with cluster.agent_with_key("node-2", "next"):
        wait_until(lambda: "psk=next" in cluster.run("node-2", "ovs-vsctl show"), timeout=PATIENCE)
        cluster.lab.start_process("node-2/antrea-ipsec")
        cluster.reports("node-2", "False AuthenticationFailed")
        wait_until(lambda: reaches(cluster.a, cluster.b.ips[0]), timeout=PATIENCE)


def test_an_agent_without_a_key_ends_and_says_why(cluster: Cluster) -> None:
    cluster.configure(**PSK_IN_GRE)
    with cluster.agent_with_key("node-2", "") as agent:
        assert agent.wait(PATIENCE) != 0
        assert "IPsec has no pre-shared key: ANTREA_IPSEC_PSK is empty" in cluster.log("node-2")


def test_an_agent_that_finds_no_pod_ranges_ends_and_lets_no_pod_out(cluster: Cluster) -> None:
    cluster.configure(**PSK_IN_GRE)
    cluster.api(lambda client: client.delete(CONFIG_MAPS.path("kubeadm-config", "kube-system")))
    (cluster.lab.directory.node("node-2").run / "pod-ranges.json").unlink()
    with cluster.agent_with_key("node-2", "any") as agent:
        assert agent.wait(PATIENCE) != 0
        assert "kube-proxy: NotFound): set podCIDRs in antrea-agent.conf" in cluster.log("node-2")
        assert not reaches(cluster.b, OUTSIDE[4])
        cluster.api(lambda client: apply.apply_all(client, [kubeadm_config(cluster.lab.directory.facts())]))


def test_esp_in_udp_with_vxlan(cluster: Cluster) -> None:
    cluster.configure(tunnelType="vxlan", ipsec={"udpEncapsulation": True}, **MULTICAST)
    carries_whole_packets(cluster, "ESP in UDP")
    encrypts_multicast(cluster)
    printed = check_installation(cluster)
    assert "Test ipsec passed: all 2 Nodes are encrypted with one another" in printed
    assert "Test wireguard was skipped: no Node uses WireGuard" in printed


def test_disabling_ipsec_removes_keys_that_a_peer_negotiates_during_the_cleanup(cluster: Cluster) -> None:
    def policies() -> str:
        return cluster.run("node-1", "ip xfrm policy")

    cluster.configure(**PSK_IN_GRE)
    cluster.established()
    before = keys(cluster)
    monitor = int((cluster.lab.directory.node("node-1").ovs / "ovs-monitor-ipsec.pid").read_text())
    os.kill(monitor, signal.SIGSTOP)  # so that strongSwan learns late that the tunnel is gone
    try:
        cluster.configure("node-1", **WIREGUARD)
        wait_until(
            lambda: port_name("node-2") not in cluster.run("node-1", "ovs-vsctl list-ports br-int"),
            timeout=PATIENCE,
        )
        kill_charon(cluster, "node-2")
        wait_until(lambda: keys(cluster) - before and "reqid" in policies(), policies, timeout=PATIENCE)
        cluster.restart_agents("node-1")  # the next agent finds no ports, and still finishes the cleanup
    finally:
        os.kill(monitor, signal.SIGCONT)
    wait_until(lambda: not keys(cluster) and "reqid" not in policies(), policies, timeout=PATIENCE)


def test_wireguard_and_a_peer_without_it(cluster: Cluster) -> None:
    cluster.configure("node-1", **WIREGUARD)
    sentence = "not established with node-2 (it has published no key yet"
    cluster.reports("node-1", f"False NoPublicKey WireGuard: {sentence}")
    assert sentence in cluster.log("node-1")
    assert not reaches(cluster.a, cluster.b.ips[0])
    cluster.configure(**WIREGUARD)
    carries_whole_packets(cluster, "WireGuard", *cluster.pods(smaller="node-1"))
    cluster.reports("node-1", "True Established WireGuard: encrypted with node-2")
    wait_until(lambda: cluster.dropped("node-1", "no_key"), timeout=PATIENCE)
    assert port_name("node-2") not in cluster.run("node-1", "ovs-vsctl list-ports br-int")
    assert "reqid" not in cluster.run("node-1", "ip xfrm policy")
    encrypts_multicast(cluster)
    leaves_by_egress(cluster)


def test_a_connection_outlives_wireguards_key_vswitchd_and_the_agent(cluster: Cluster) -> None:
    def key() -> str:
        return str(cluster.get(NODES.path("node-2"))["metadata"]["annotations"][WIREGUARD_ANNOTATION])

    cluster.configure(**WIREGUARD)
    cluster.established()
    with connect(cluster.pods(smaller="node-1")[0], cluster.b.ips[0]) as connection:
        first = key()
        cluster.run("node-2", "ip link delete antrea-wg0")
        wait_until(lambda: key() != first, timeout=PATIENCE)
        second = key()
        cluster.run("node-2", "ip link set antrea-wg0 down")
        wait_until(lambda: cluster.run("node-2", "ip link show antrea-wg0 up").strip(), timeout=PATIENCE)
        cluster.lab.kill("node-2/ovs-vswitchd")
        cluster.restart_agents("node-2")
        cluster.established()
        assert answers(connection)
    assert key() == second


def test_the_containers_of_the_overlay_wireguard(cluster: Cluster) -> None:
    cluster.configure("node-1", **WIREGUARD)
    runs_in_containers(cluster, "wireguard", "WireGuard", "WireGuard")


def test_switched_off_nothing_stays_and_the_listener_reads_along(shared: Cluster) -> None:
    """It leaves the lab readable."""
    cluster = shared
    cluster.configure(trafficEncryptionMode="none", **MULTICAST)
    wait_until(
        lambda: reaches(cluster.a, cluster.b.ips[0]) and not cluster.condition("node-1"), timeout=PATIENCE
    )
    assert "antrea-wg0" not in cluster.run("node-1", "ip link")
    assert "readable" in cluster.underlay.seen()
    a, b, outside, group = Host.of(cluster.a), Host.of(cluster.b), Host.outside(cluster.lab), new_group()
    with b.join(group) as pod, outside.join(group) as host:
        assert delivers_once(a, pod, host) == [a.ip, "172.31.0.1"]
        assert delivers_once(outside, pod) == [outside.ip]
        for receiver in (pod, host):
            reach(a, receiver, size=4000)


def test_a_flowtable_bypasses_neither_policies_nor_flow_export_nor_the_guard(
    shared: Cluster, tmp_path: Path
) -> None:
    """The last test: it leaves node-1 without an agent."""
    cluster, lab = shared, shared.lab
    with collecting(lab) as collector:
        cluster.configure(**accelerated.settings(collector))
        with accelerated.offloaded_connections(cluster) as connections:
            LabReader(tmp_path, lab).follow("operations/host-network.md")
            for connection in connections:
                accelerated.check_forward_hook_is_skipped(cluster, connection)
                accelerated.check_all_packets_are_exported(collector, connection)
            accelerated.check_policies_apply(cluster)
    cluster.run("node-1", f"nft delete table {FLOWTABLE}")  # the agent restores it
    with (
        accelerated.offloaded_connections(cluster),
        connect(cluster.a, cluster.b.ips[0], socket.SOCK_DGRAM) as stream,
    ):
        # Without Pod ranges, an agent with encryption exits before it changes a flow. Only its guard is left.
        cluster.api(lambda client: client.delete(CONFIG_MAPS.path("kubeadm-config", "kube-system")))
        lab.stop_process("node-1/antrea-agent", 0.0)
        (lab.directory.node("node-1").run / "pod-ranges.json").unlink()
        config = lab.directory.node("node-1").agent_config
        encrypting = {"trafficEncapMode": "encap", "trafficEncryptionMode": "wireGuard"}
        config.write_text(yamlwriting.dump(yaml.safe_load(config.read_text()) | encrypting))
        wait_until(lambda: accelerated.is_offloaded(cluster, stream), timeout=PATIENCE)
        agent = [command("antrea-agent"), "--config", str(config), "--log_dir", str(tmp_path)]
        assert "set podCIDRs" in lab.run_on_node("node-1", agent, PATIENCE, check=False).stderr
        assert not accelerated.has_flowtable(cluster, "node-1")
        stream.settimeout(1.0)
        with pytest.raises(TimeoutError):
            accelerated.answers(stream)
