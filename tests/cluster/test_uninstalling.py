"""Upgrade with `make kind`, use its features, stop an agent, uninstall, and install another CNI plugin."""

from __future__ import annotations

import functools
import json
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from tests.cluster import images
from tests.cluster.cluster import Cluster
from tests.cluster.installation import MANIFESTS
from tests.deploy import kind
from tests.deploy.image import NAME, ROOT
from tests.docs.pages import code
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

POLICY = """
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: mine}
spec:
  priority: 5
  appliedTo: [{podSelector: {matchLabels: {k8s-app: kube-dns}}}]
  ingress: [{action: Drop, ports: [{port: 9}]}]
"""
NODE_POLICY = """
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: nodes}
spec: {priority: 5, appliedTo: [{nodeSelector: {}}], ingress: [{action: Drop, ports: [{port: 9}]}]}
"""
SAVED_POLICIES = "cat /var/lib/antrea/node-policies.nft 2>/dev/null || true"
POOL_SETTINGS = (
    "--set=featureGates.AntreaIPAM=true --set=featureGates.SecondaryNetwork=true "
    "--set=trafficEncapMode=noEncap --set=noSNAT=true --set=enableBridgingMode=true"
)
PROTECTION_SETTINGS = (
    "--set=protectNFTables=true --set=featureGates.NodeNetworkPolicy=true "
    "--set=featureGates.L7NetworkPolicy=true"
)
# For each path on its input, prints the status on one lasting connection and on a new one.
HTTP_CLIENT = """
import http.client, sys
def get(connection, path):
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        response.read()
        return response.status
    except ConnectionError:
        return "reset"
def connect():
    connection = http.client.HTTPConnection(sys.argv[1], 8080, timeout=120)
    connection.connect()
    connection.auto_open = False
    return connection
lasting = connect()
for line in sys.stdin:
    print(get(lasting, line.strip()), get(connect(), line.strip()), flush=True)
"""
NODE_STATE = """
ls -A /etc/cni/net.d /opt/cni/* | grep antrea || true; ls -A /var/run/antrea; ls -A /var/lib/antrea
nft list tables | grep antrea || true
ip -brief link | grep -E 'antrea|ovs|br-int|br-secondary|PROMISC' || true
ip route show table all | grep -E 'proto 9[78]|^10\\.' || true
"""


def wait_for_output(pattern: str, read: Callable[[], str]) -> str:
    return wait_until(lambda: re.search(pattern, read()), read, timeout=300, interval=2).string


def test_status_names_a_runtime_that_does_not_use_antrea(cluster: Cluster) -> None:
    """The upgrade below must detect the second node's directory, and uninstall must clean it."""
    first, second = (node.machine for node in cluster.nodes)
    main, imported = second.directory / "containerd.toml", second.directory / "imported.toml"
    cni = '[plugins."io.containerd.grpc.v1.cri".cni]\nbin_dir = "/opt/cni/other"\n'
    imported.write_text(main.read_text() + cni)
    main.write_text(f'version = 2\nimports = ["{imported}"]\n')
    pid = second.shell("pidof containerd").strip()  # the machine has its own PID namespace
    second.run("kill", pid)
    wait_until(lambda: second.run("kill", "-0", pid, check=False).returncode)
    second.spawn("containerd", "containerd", "--config", main)
    other = "/etc/cni/net.d/01-other.conf"
    first.run("tee", other, input='{"cniVersion": "0.3.1", "name": "other", "type": "ptp"}')
    try:
        wait_for_output(
            rf"(?=.*node-1: containerd uses {other})(?=.*node-2: [^:]*in /opt/cni/other.*--cni-bin-dir)",
            lambda: " ".join(cluster.antctl("status", check=False).stdout.split()),
        )
    finally:
        first.run("rm", other)


def test_make_kind_upgrades_to_a_new_image_with_flows(cluster: Cluster) -> None:
    """test_restart.py has moved the cluster to Helm, so antctl takes it back."""
    cluster.kubectl("-n", "kube-system", "delete", "secrets", "-l", "owner=helm")
    cluster.kubectl("apply", "-f", "-", input=POLICY)
    for node in cluster.nodes:
        node.machine.run("ctr", "-n", "k8s.io", "images", "tag", NAME, f"docker.io/library/{kind.IMAGE}")
    path = kind.stand_ins(cluster.directory / "kind", cluster.plane.admin)
    arguments = f"--flows --take-ownership {POOL_SETTINGS} {PROTECTION_SETTINGS}"
    variables = [f"ANTCTL={cluster.antctl_path}", f"INSTALL_ARGS={arguments}"]
    done = cluster.plane.machine.run(
        "env", f"PATH={path}", "make", "-C", ROOT, "kind", *variables, check=False, timeout=1500
    )
    print(done.stderr, done.stdout)
    assert done.returncode == 0
    assert "Using /opt/cni/bin and /opt/cni/other for CNI plugins" in done.stderr
    assert "They reached each other and the Kubernetes API" in done.stdout

    report = cluster.antctl("status", "--wait=5m").stdout
    for component in (
        "Controllers",
        "Agents",
        "Open vSwitch",
        "nftables owners",
        "Suricata",
        "Flow aggregator",
    ):
        assert re.search(rf"{component} +OK .* ready, {kind.IMAGE}", report), report
    assert re.search(r"Policies +OK +[1-9]", report), report

    def flows() -> str:
        address = cluster.kubectl("-n", "flow-aggregator", "get", "pods", "-o", "jsonpath={..podIP}")
        request = ["curl", "-skm5", f"https://{address}:10348/livez"]
        cluster.kubectl("-n", "kube-system", "exec", "deployment/coredns", "--", *request, check=False)
        return cluster.antctl("flows", check=False).stdout

    wait_for_output("coredns.* flow-aggregator/", flows)


@contextmanager
def agent_deleted(cluster: Cluster, node: str) -> Iterator[None]:
    """Delete a node's agent Pod. A quota keeps the DaemonSet from replacing it until the block ends."""
    kubectl = functools.partial(cluster.kubectl, "-n", "kube-system")
    agent = ("pods", "-l", "component=antrea-agent", f"--field-selector=spec.nodeName={node}")
    kubectl("create", "quota", "no-pods", "--hard=pods=0")
    try:
        kubectl("wait", "--for=jsonpath={.status.used.pods}", "--timeout=300s", "quota/no-pods")
        kubectl("delete", *agent)
        yield
    finally:
        kubectl("delete", "quota/no-pods")
        wait_for_output("1/1 +Running", lambda: kubectl("get", *agent))


def test_node_policies_and_layer_7_rules_outlive_the_agents_pod(cluster: Cluster) -> None:
    """The upgrade above has set PROTECTION_SETTINGS."""
    peer, node = cluster.nodes
    kubectl = functools.partial(cluster.kubectl, "-n", "protected")
    manifest = (MANIFESTS / "protected.yaml").read_text().replace("ANTREA_IMAGE", NAME)

    def kubelet_refuses_peer() -> bool:
        curl = ("curl", "-skm60", "--noproxy", "*", f"https://{node.address}:10250")
        return peer.machine.run(*curl, check=False).returncode == 7

    def assert_agents_recognize_their_own_writes() -> None:
        log = cluster.kubectl("-n", "kube-system", "logs", "-l", "component=antrea-agent", "--tail=-1")
        assert "antrea-nftables protects the nftables tables" in log
        assert "Another process has changed the nftables table" not in log

    assert not kubelet_refuses_peer()
    cluster.kubectl("apply", "-f", "-", input=manifest)
    try:
        kubectl("wait", "--for=condition=Ready", "--timeout=300s", "pods", "--all")
        policies = ("annp/hostname-only", "acnp/no-kubelet-from-node-1")
        kubectl("wait", "--for=jsonpath={.status.currentNodesRealized}=1", "--timeout=300s", *policies)
        server = kubectl("get", "pod/server", "-o", "jsonpath={.status.podIP}")
        command = ("exec", "-i", "client", "--", "python3", "-c", HTTP_CLIENT, server)
        with cluster.plane.talk("-n", "protected", *command) as client:

            def get(path: str) -> list[str]:
                assert client.stdout is not None
                print(path, file=client.stdin, flush=True)
                return client.stdout.readline().split()

            assert get("/hostname") == ["200", "200"]
            assert_agents_recognize_their_own_writes()
            wait_for_output("10250", lambda: node.machine.shell(SAVED_POLICIES))
            with agent_deleted(cluster, node.name):
                assert "10250" in node.machine.shell(SAVED_POLICIES)
                node.machine.run("nft", "flush", "ruleset")
                assert "antrea-policies\n" not in node.machine.shell("nft list tables")
                assert kubelet_refuses_peer()
                assert get("/hostname") == ["200", "200"]
            wait_for_output("antrea-policies\n", lambda: node.machine.shell("nft list tables"))
            assert get("/hostname") == ["200", "200"]
            assert get("/passwd") == ["reset", "reset"]
            assert_agents_recognize_their_own_writes()
    finally:
        cluster.kubectl("delete", "-f", "-", input=manifest)


def test_a_stateful_set_with_a_pool_and_pods_with_two_interfaces(cluster: Cluster) -> None:
    """The upgrade above has set POOL_SETTINGS. The secondary bridge stays for uninstall to remove."""
    kubectl = functools.partial(cluster.kubectl, "-n", "pools")
    kubectl("apply", "-f", ROOT / "deploy/network-attachment-crd.yaml")
    wait_for_output(
        "net-attach-def", lambda: kubectl("api-resources", "--api-group=k8s.cni.cncf.io", check=False)
    )
    kubectl(
        "apply", "-f", "-", input=(MANIFESTS / "pools.yaml").read_text().replace("AGNHOST", images.AGNHOST)
    )

    def field(pod: str, path: str) -> str:
        return wait_for_output(
            r"\d", lambda: kubectl("get", "pod", pod, "-o", f"jsonpath={{{path}}}", check=False)
        )

    def reaches(client: str, server: str, ip: str) -> None:
        request = ("exec", client, "-c", "web", "--", "curl", "-sm5", f"http://{ip}:8080/hostname")
        wait_for_output(server, lambda: kubectl(*request, check=False))

    try:
        kubectl("rollout", "status", "--timeout=300s", "statefulset/db", "daemonset/storage")
        client, server = kubectl(
            "get", "pods", "-l", "app=storage", "-o", "jsonpath={..metadata.name}"
        ).split()
        assert "eth1:" in kubectl("logs", client, "-c", "first")
        status = json.loads(field(server, r".metadata.annotations.k8s\.v1\.cni\.cncf\.io/network-status"))
        assert [each["interface"] for each in status] == ["eth0", "eth1"]
        for each in status:
            reaches(client, server, each["ips"][0])

        addresses = {pod: field(pod, ".status.podIP") for pod in ("db-0", "db-1")}
        assert len(set(addresses.values()) & {f"172.30.0.{host}" for host in range(200, 210)}) == 2
        uids = [field(pod, ".metadata.uid") for pod in addresses]
        # kubectl can wait forever if the StatefulSet reuses a name at once.
        kubectl("delete", "--wait=false", "pods", *addresses)
        wait_until(
            lambda: set(uids) & set(kubectl("get", "pods", "-o", "jsonpath={..metadata.uid}").split()),
            equals=set(),
            timeout=300,
            interval=1,
        )
        for pod, address in addresses.items():
            assert field(pod, ".status.podIP") == address
            reaches(client, pod, address)
    finally:
        print(kubectl("get", "events"))
        kubectl("delete", "--cascade=foreground", "statefulset/db", "daemonset/storage")
    wait_for_output(r"\A\Z", lambda: kubectl("get", "ippools", "-o", "jsonpath={..ipAddress}"))


def test_status_reports_a_stopped_agent(cluster: Cluster) -> None:
    """The new template also lacks ANTREA_STATE_DIR, as in a rollback, so the saved policies are deleted."""
    cluster.kubectl("apply", "-f", "-", input=NODE_POLICY)
    for each in cluster.nodes:
        wait_for_output(r"dport 9\b", functools.partial(each.machine.shell, SAVED_POLICIES))
    older = [{"name": "ANTREA_STATE_DIR", "$patch": "delete"}]
    pod = {"spec": {"containers": [{"name": "antrea-agent", "command": ["false"], "env": older}]}}
    patch = json.dumps({"spec": {"updateStrategy": {"type": "OnDelete"}, "template": pod}})
    cluster.kubectl("-n", "kube-system", "patch", "daemonset/antrea-agent", "-p", patch)
    # The aggregator's Pod can only be removed from a node whose agent runs.
    busy = cluster.kubectl("-n", "flow-aggregator", "get", "pods", "-o", "jsonpath={..spec.nodeName}").split()
    node = next(each.name for each in cluster.nodes if each.name not in busy)
    cluster.kubectl(
        "-n",
        "kube-system",
        "delete",
        "pods",
        "-l",
        "component=antrea-agent",
        f"--field-selector=spec.nodeName={node}",
    )
    expected = rf"antrea-agent on {node}: the container antrea-agent has stopped\n  Next: kubectl (.*)"
    report = wait_for_output(expected, lambda: cluster.antctl("status", check=False).stdout)
    print(report)
    assert re.search("Agents +Problem +1/2 ready", report)
    assert re.fullmatch(
        r"-n kube-system logs antrea-agent-\w+ -c antrea-agent", re.findall(expected, report)[0]
    )
    done = cluster.antctl("status", "-o", "json", check=False)
    assert (done.returncode, json.loads(done.stdout)["healthy"]) == (1, False)
    assert [each.name for each in cluster.nodes if not each.machine.shell(SAVED_POLICIES)] == [node]
    cluster.kubectl("delete", "-f", "-", input=NODE_POLICY)


def test_uninstall_leaves_only_the_policies(cluster: Cluster) -> None:
    cluster.kubectl("apply", "-f", "-", input=POLICY)
    assert all("antrea-gw0" in node.machine.shell(NODE_STATE) for node in cluster.nodes)
    [command] = code("operations/uninstall.md", "Uninstall with antctl")
    print(cluster.antctl(*command.split()[1:], input="y\n").stderr)
    assert [node.machine.shell(NODE_STATE) for node in cluster.nodes] == ["", ""]
    cluster.kubectl("get", "clusternetworkpolicies.crd.antrea.io/mine")

    cluster.antctl("uninstall", "--yes", "--delete-policies")
    wait_for_output(r"\A\Z", lambda: cluster.kubectl("get", "crds", "-l", "app=antrea", "-o", "name"))
    kinds = set(cluster.kubectl("api-resources", "--verbs=list", "-o", "name", check=False).split())
    listed = ",".join(each for each in kinds if not re.search("^events|antrea", each))
    wait_for_output(r"(?s)\A(?!.*antrea)", lambda: cluster.kubectl("get", "-A", "-o", "name", listed))


def test_another_cni_plugin_works_without_a_reboot(cluster: Cluster) -> None:
    """The standard ptp plugin gets the same Pod CIDRs, under a file name that Antrea's would precede."""
    for node in cluster.nodes:
        for plugin in ("ptp", "host-local"):
            for directory in node.machine.directory.glob("disk/opt/cni/*"):
                shutil.copy(f"/usr/lib/cni/{plugin}", directory)
        cidr = cluster.kubectl("get", "node", node.name, "-o", "jsonpath={.spec.podCIDR}")
        ipam = {"type": "host-local", "subnet": cidr, "routes": [{"dst": "0.0.0.0/0"}]}
        network = {"cniVersion": "0.3.1", "name": "other", "plugins": [{"type": "ptp", "ipam": ipam}]}
        node.machine.run("tee", "/etc/cni/net.d/90-other.conflist", input=json.dumps(network))
        for peer in set(cluster.nodes) - {node}:
            peer.machine.run("ip", "route", "add", cidr, "via", node.address)
        overrides = json.dumps({"spec": {"nodeName": node.name}})
        cluster.kubectl(
            "run", node.name, f"--image={images.AGNHOST}", f"--overrides={overrides}", "--", "netexec"
        )
    cluster.kubectl("wait", "--for=condition=Ready", "--timeout=300s", "pod/node-1", "pod/node-2")
    address = cluster.kubectl("get", "pod/node-2", "-o", "jsonpath={.status.podIP}")
    request = ("exec", "node-1", "--", "curl", "-sm5", f"http://{address}:8080/hostname")
    wait_for_output("node-2", lambda: cluster.kubectl(*request, check=False))

    done = cluster.antctl("install", "--image", NAME, check=False)
    assert done.returncode == 1
    assert "another CNI plugin: ptp (/etc/cni/net.d/90-other.conflist on node-1, node-2)" in done.stderr
    assert "antrea" not in cluster.kubectl("get", "-A", "daemonsets,crds", "-o", "name")
