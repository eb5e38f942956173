"""Test the network with ordinary Pods, after an installation and after each step of a migration."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from ipaddress import ip_address, ip_network

from antctl.connections import question
from antctl.errors import CommandError
from antctl.kube.check_namespace import CheckNamespace, tcp_server
from antctl.kube.client import AGENT, CORE, NAMESPACE, Kube, Object, Progress, abbreviate, name_of, poll
from antctl.kube.pods import active_pods, has_room, is_ready

MAX_NODES = 5
_PORT, _CLOSED_PORT, _SERVICE_PORT, _DNS_PORT = 8080, 8081, 8082, 53
_SERVER = "antrea.io/test-server"  # a label that the clients lack, so that Services select only the servers
_PODS_PER_NODE = 2
_POLICY = "antctl-network-test"
_CONNECT_TIMEOUT = 30  # seconds
_DNS_START_TIMEOUT = 90.0  # seconds
_UNREACHED = 3  # the client's exit status
_COMPUTED = "/apis/controlplane.antrea.io/v1beta2"
_NODE_KIND = ("osImage", "kernelVersion", "containerRuntimeVersion", "architecture")

_OPEN = "connected"  # in place of an error, for a port that should be closed

# The arguments are ADDRESS,PORT, or "dns". Prints the address, the port and the error of each that fails.
_CLIENT = f"""
import os, socket, sys, time
os.environ["RES_OPTIONS"] = "timeout:2 attempts:1"
left = [tuple(each.split(",")) for each in sys.argv[1:] if each != "dns"]
left.append((os.environ["KUBERNETES_SERVICE_HOST"], os.environ["KUBERNETES_SERVICE_PORT"]))
if "dns" in sys.argv:
    servers = [line.split()[1] for line in open("/etc/resolv.conf") if line.startswith("nameserver")]
    left.append((servers[0], "{_DNS_PORT}"))
deadline = time.monotonic() + {_CONNECT_TIMEOUT}
while time.monotonic() < deadline:
    errors = {{}}
    for address in left:
        closed = address[1] == "{_CLOSED_PORT}"
        try:
            if address[1] == "{_DNS_PORT}":
                socket.getaddrinfo("kubernetes.default", None)
            else:
                socket.create_connection(address, 1 if closed else 5).close()
            error = "{_OPEN}" if closed else None
        except OSError as raised:
            error = None if closed else raised
        if error:
            errors[address] = error
    if not errors:
        sys.exit()
    left = [address for address in left if address in errors or address[1] == "{_CLOSED_PORT}"]
    time.sleep(0.5)
for address, error in errors.items():
    print(*address, error)
sys.exit({_UNREACHED})
"""
_FAILURE = re.compile(r"^(\S+) (\d+) (.+)$", re.MULTILINE)


def sample(nodes: list[Object]) -> list[Object]:
    """Return one Node of each kind, at least two and at most MAX_NODES. Untainted Nodes are preferred."""
    ordered = sorted(nodes, key=lambda node: (bool(node["spec"].get("taints")), name_of(node)))
    kinds: dict[tuple[str, ...], Object] = {}
    for node in ordered:
        info = node.get("status", {}).get("nodeInfo", {})
        kinds.setdefault(tuple(info.get(key, "") for key in _NODE_KIND), node)
    return list(kinds.values())[:MAX_NODES] if len(kinds) > 1 else ordered[:2]


def sample_with_room(kube: Kube, nodes: list[Object]) -> list[Object]:
    """Return a sample of the Nodes whose Pod limit leaves room for the test Pods."""
    while full := [
        node
        for node in sample(nodes)
        if not has_room(node, len(active_pods(kube, name_of(node))), _PODS_PER_NODE)
    ]:
        nodes = [node for node in nodes if node not in full]
    return sample(nodes)


def verify(kube: Kube, image: str, chained: bool, timeout: float, progress: Progress) -> list[str]:
    """Return sentences that say what was and was not checked. Raises CommandError if the test fails."""
    all_nodes = kube.linux_nodes()
    if not (nodes := sample_with_room(kube, all_nodes)):
        return ["Not checked: whether Pods start and can connect, because no Node has room for test Pods."]
    names = [name_of(node) for node in nodes]
    result = connect(kube, image, nodes, chained, timeout, progress, enforcing=names)
    source = "the primary CNI plugin" if chained else "their Nodes' Pod CIDRs"
    lines = [f"Test Pods on {abbreviate(names)} started with addresses from {source}.", result]
    if len(nodes) == 1:
        reason = "the cluster has one Node" if len(all_nodes) == 1 else "the others have no room for Pods"
        lines.append(f"Not checked: traffic between Nodes, because {reason}.")
    if others := len(all_nodes) - len(nodes):
        lines.append(f"Not checked: Pods on the other {others} Node(s).")
    return lines


def connect(
    kube: Kube,
    image: str,
    nodes: list[Object],
    any_addresses: bool,
    timeout: float,
    progress: Progress,
    enforcing: Collection[str] = (),
    dns: bool = False,
) -> str:
    """Connect Pods on these Nodes, and return a sentence about the result. Raises CommandError.

    The Nodes named in ``enforcing`` must also enforce a policy that opens one port to the other test Pods,
    which shows that the packets keep their source addresses. With ``dns``, the Pods also resolve a name.
    """
    names = [name_of(node) for node in nodes]
    progress(f"Testing the Pod network on {abbreviate(names)}")
    with CheckNamespace(kube.session, image, progress, timeout=timeout, restricted=True) as namespace:
        spec = {
            "tolerations": [{"operator": "Exists"}],
            "imagePullSecrets": list(_copy_pull_secrets(kube, namespace)),
        }
        if enforcing:
            rules = [
                {"from": [{"podSelector": {}}], "ports": [{"port": _PORT}]},
                {"ports": [{"port": _SERVICE_PORT}]},  # kube-proxy may replace the source address
            ]
            policy = {"metadata": {"name": _POLICY}, "spec": {"podSelector": {}, "ingress": rules}}
            namespace.create("networkpolicies", policy, "/apis/networking.k8s.io/v1")
        command = tcp_server(_PORT, _CLOSED_PORT, _SERVICE_PORT)
        servers = [
            namespace.serve(f"server-{i}", command, _PORT, nodeName=name, **spec)
            for i, name in enumerate(names)
        ]
        if not any_addresses:
            for node, server in zip(nodes, servers, strict=True):
                check_addresses(node, server)
        resolves = dns and _wait_for_dns(kube, min(timeout, _DNS_START_TIMEOUT))
        if unchecked := _connect(kube, namespace, servers, spec, enforcing, resolves):
            return unchecked
    result = "They reached each other and the Kubernetes API, and a Service with Pod endpoints answered."
    if enforcing:
        result += f" A NetworkPolicy closed their other port on {abbreviate(list(enforcing))}."
    if dns:
        result += " DNS answered." if resolves else " Not checked: DNS, because no Pod of kube-dns is ready."
    return result


def check_addresses(node: Object, pod: Object) -> None:
    cidrs = node["spec"].get("podCIDRs", ())
    for address in _addresses(pod):
        if not any(ip_address(address) in ip_network(cidr, strict=False) for cidr in cidrs):
            raise CommandError(
                f"a Pod on {name_of(node)} got the address {address}, which is outside the Node's Pod CIDR, "
                "so another CNI plugin started it. Remove that plugin (docs/get-started/migrate.md)"
            )


def _wait_for_dns(kube: Kube, timeout: float) -> bool:
    """Return whether the cluster's DNS has a ready Pod. Wait only if it has one on a Node."""
    pods: list[Object] = []

    def is_decided() -> bool:
        pods[:] = kube.items(
            f"{CORE}/pods", labelSelector="k8s-app=kube-dns", fieldSelector="spec.nodeName!="
        )
        return not pods or any(map(is_ready, pods))

    return poll(is_decided, timeout) and bool(pods)


def _expose(kube: Kube, server: Object) -> str:
    """Create a Service for one Pod, and return its address."""
    scope, labels = f"/api/v1/namespaces/{server['metadata']['namespace']}", {_SERVER: name_of(server)}
    kube.patch(f"{scope}/pods/{name_of(server)}", {"metadata": {"labels": labels}})
    spec = {"selector": labels, "ports": [{"port": _SERVICE_PORT}]}
    service = kube.create(f"{scope}/services", {"metadata": {"name": name_of(server)}, "spec": spec})
    return str(service["spec"]["clusterIP"])


def _connect(
    kube: Kube,
    namespace: CheckNamespace,
    servers: list[Object],
    spec: Object,
    enforcing: Collection[str],
    dns: bool,
) -> str:
    """Connect from each server's Node to the previous server. Return what policies have kept unchecked."""
    unchecked = ""
    services = [_expose(kube, server) for server in servers]
    for index, server in enumerate(servers):
        node, peer = server["spec"]["nodeName"], servers[index - 1]
        peer_node = peer["spec"]["nodeName"]
        ports = [_PORT, _CLOSED_PORT] if peer_node in enforcing else [_PORT]
        targets = [f"{ip},{port}" for ip in _addresses(peer) for port in ports]
        targets += [f"{services[index - 1]},{_SERVICE_PORT}", *(["dns"] if dns else [])]
        # The client gets the server's name as a label, so the same policies apply to both.
        ended = namespace.run(name_of(server), ["python3", "-c", _CLIENT, *targets], nodeName=node, **spec)
        if not ended.status:
            continue
        if ended.status != _UNREACHED or not (failures := _FAILURE.findall(ended.output)):
            raise CommandError(f"the test Pod on {node} exited with status {ended.status}: {ended.output}")
        policies = _denying_policies(kube, namespace.name)
        kinds = {
            _PORT: f"a Pod on {peer_node}",
            _SERVICE_PORT: f"the Service of a Pod on {peer_node}",
            _DNS_PORT: "the cluster's DNS",
        }
        broken, denied = list[str](), list[str]()
        for ip, port, error in failures:
            if error == _OPEN:
                if not _policies_allow(kube, server, ip, int(port)):
                    raise CommandError(f"{peer_node} lets a connection pass that a NetworkPolicy denies")
                unchecked = unchecked or "Not checked: a denied connection, because your policies allow it."
                continue
            target = kinds.get(int(port), "the Kubernetes API")
            if int(port) == _DNS_PORT and not policies:  # a policy can also select the DNS Pods
                policies = _denying_policies(kube, NAMESPACE)
            is_allowed = not policies or _policies_allow(kube, server, ip, int(port))
            (broken if is_allowed else denied).append(f"{target} at {ip} ({error})")
        if broken:
            raise CommandError(
                f"a Pod on {node} cannot reach {' or '.join(broken)}. Check kube-proxy, and the firewalls "
                "on and between the Nodes (docs/get-started/install.md#firewall-ports)"
            )
        if denied and not unchecked:
            unchecked = (
                f"Not checked: connections, because your policies restrict the test Pods "
                f"({abbreviate(policies)}): a Pod on {node} cannot reach {' or '.join(denied)}."
            )
    return unchecked


def _policies_allow(kube: Kube, pod: Object, ip: str, port: int) -> bool:
    source = {"pod": {"namespace": pod["metadata"]["namespace"], "name": name_of(pod)}}
    protocol = "UDP" if port == _DNS_PORT else "TCP"
    spec = {"source": source, "destination": {"ip": ip}, "port": port, "protocol": protocol}
    return bool(question.ask(kube.session, spec)["status"]["verdict"] == "Allowed")


def _addresses(pod: Object) -> list[str]:
    return [each["ip"] for each in pod["status"]["podIPs"]]


def _copy_pull_secrets(kube: Kube, namespace: CheckNamespace) -> Iterator[Object]:
    """Kubelet may require the agents' registry credentials even for an image that it has."""
    for reference in kube.get(AGENT)["spec"]["template"]["spec"].get("imagePullSecrets", ()):
        if secret := kube.get(f"{CORE}/secrets/{reference['name']}"):
            namespace.create("secrets", secret | {"metadata": reference})
            yield reference


def _denying_policies(kube: Kube, namespace: str) -> list[str]:
    """Return the names of the policies that select the Namespace's Pods and can deny traffic."""
    groups = {
        name_of(group)
        for group in kube.items(f"{_COMPUTED}/appliedtogroups")
        if any(each.get("pod", {}).get("namespace") == namespace for each in group.get("groupMembers") or ())
    }
    return sorted(
        {
            policy["sourceRef"]["name"]
            for policy in kube.items(f"{_COMPUTED}/networkpolicies")
            for rule in policy.get("rules") or ()
            if groups.intersection(rule.get("appliedToGroups") or policy.get("appliedToGroups") or ())
            and (
                rule.get("action") in ("Drop", "Reject") or policy["sourceRef"]["type"] == "K8sNetworkPolicy"
            )
        }
        - {_POLICY}
    )
