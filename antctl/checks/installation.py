"""Check an installation: connections between Pods, and policies that block them."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from antctl.api.lookup import fetch
from antctl.api.session import Session
from antctl.checks.results import Check, Unclear
from antctl.errors import CommandError
from antctl.kube.check_namespace import CheckNamespace, Object, tcp_server

PORT = 80
INTERNET = "api.github.com"
CLIENT, SAME, OTHER = "test-client", "echo-same-node", "echo-other-node"
REACHED_WITHIN, SILENT_FOR = 10.0, 3.0  # seconds: a Service takes a moment; what is denied stays silent
POLICIES = "/apis/networking.k8s.io/v1"

SERVER = tcp_server(PORT)
# Tries hosts for some seconds; fails for those that it should reach and does not, or the other way round.
PROBE = f"""
import socket, sys, time
wanted, end, left = sys.argv[1] == "reached", time.monotonic() + float(sys.argv[2]), sys.argv[3:]
why = {{}}
while left and time.monotonic() < end:
    for host in list(left):
        try:
            socket.create_connection((host, {PORT}), 1).close()
            left.remove(host)
        except OSError as error:
            why[host] = str(error)
    time.sleep(0.1)
wrong = [f"{{host}}: {{why[host]}}" for host in left] if wanted else sorted(set(sys.argv[3:]) - set(left))
sys.exit(", ".join(wrong) or None)
"""
LAB_IMAGE = "antrea-lab/command"  # for which a lab runs the commands of Pods


def agent_image(session: Session, namespace: str) -> str:
    """Return the installed agent's image, which every Node has. Raises CommandError."""
    path = f"/apis/apps/v1/namespaces/{namespace}/daemonsets/antrea-agent"
    daemon_set = fetch(session, path, "unable to determine status of Antrea DaemonSet")
    containers = daemon_set["spec"]["template"]["spec"]["containers"]
    return str(next(one["image"] for one in containers if one["name"] == "antrea-agent"))


def wait_for_antrea(session: Session, namespace: str) -> None:
    """Wait until the controller is available and all agents are ready. Raises CommandError."""
    apps = f"/apis/apps/v1/namespaces/{namespace}"
    _wait(session, f"{apps}/deployments/antrea-controller", 60.0, "availableReplicas", "replicas")
    _wait(session, f"{apps}/daemonsets/antrea-agent", 300.0, "numberReady", "desiredNumberScheduled")


def _wait(session: Session, path: str, patience: float, have: str, want: str) -> None:
    name, deadline = path.rpartition("/")[2], time.monotonic() + patience
    while True:
        status = fetch(session, path, f"the state of {name} cannot be read").get("status", {})
        ready, wanted = status.get(have, 0), status.get(want, 0)
        if wanted and ready >= wanted:
            return
        if time.monotonic() > deadline:
            raise CommandError(f"{ready} of {wanted} Pods of {name} are ready after {patience:g} s")
        time.sleep(1.0)


@dataclass(slots=True)
class Installation:
    """The checks' Pods: a server on the clients' Node, and one on another Node if there is one."""

    place: CheckNamespace
    policy_delay: float  # seconds that a change of policy may take
    same: Object
    other: Object | None

    def checks(self) -> dict[str, Check]:
        same = self._addresses(self.same)
        return {
            "pod-to-internet-connectivity": lambda: self._reaches([INTERNET]),
            "pod-to-pod-intranode-connectivity": lambda: self._reaches(same),
            "pod-to-pod-internode-connectivity": lambda: self._reaches(self._addresses(self._other())),
            "pod-to-service-intranode-connectivity": lambda: self._reaches_service(self.same),
            "pod-to-service-internode-connectivity": lambda: self._reaches_service(self._other()),
            "egress-deny-all-connectivity": lambda: self._denies(CLIENT, "Egress"),
            "ingress-deny-all-connectivity": lambda: self._denies(SAME, "Ingress"),
        }

    def _other(self) -> Object:
        if self.other is None:
            raise Unclear("the cluster has a single Node")
        return self.other

    @staticmethod
    def _addresses(pod: Object) -> list[str]:
        return [entry["ip"] for entry in pod["status"]["podIPs"]]

    def _probe(self, expected: str, seconds: float, hosts: Sequence[str]) -> str:
        """Run a client Pod. Return an error message, or "" if it gets the expected result."""
        command = ["python3", "-c", PROBE, expected, str(seconds), *hosts]
        spec = on_node(self.same["spec"]["nodeName"])
        ended = self.place.run(CLIENT, command, **spec)
        return (ended.output or f"the client ended with status {ended.status}") if ended.status else ""

    def _reaches(self, hosts: Sequence[str]) -> str:
        if wrong := self._probe("reached", REACHED_WITHIN, hosts):
            raise CommandError(f"{CLIENT} does not reach {wrong}")
        return ""

    def _reaches_service(self, server: Object) -> str:
        name = server["metadata"]["name"]
        spec = {"selector": {"name": name}, "ports": [{"port": PORT}]}
        delete = self.place.create("services", {"metadata": {"name": name}, "spec": spec})
        try:
            return self._reaches([name])
        finally:
            delete()

    def _denies(self, label: str, direction: str) -> str:
        spec = {"podSelector": {"matchLabels": {"name": label}}, "policyTypes": [direction]}
        document = {"metadata": {"name": f"{direction.lower()}-deny-all"}, "spec": spec}
        hosts = self._addresses(self.same)
        if direction == "Egress" and self.other is not None:
            hosts += self._addresses(self.other)
        delete = self.place.create("networkpolicies", document, POLICIES)
        try:
            time.sleep(self.policy_delay)
            if wrong := self._probe("silent", SILENT_FOR, hosts):
                raise CommandError(f"{CLIENT} still reaches {wrong}")
        finally:
            delete()
            time.sleep(self.policy_delay)
        return ""


def prepare(session: Session, place: CheckNamespace, policy_delay: float) -> Installation:
    """Start the server Pods for the connectivity checks. Raises CommandError."""
    same = place.serve(SAME, SERVER, PORT)
    nodes = fetch(session, "/api/v1/nodes", "Nodes cannot be listed").get("items") or ()
    others = [node for node in nodes if not node.get("spec", {}).get("unschedulable")]
    other = None
    if len(others) > 1:
        other = place.serve(OTHER, SERVER, PORT, **on_node(same["spec"]["nodeName"], "NotIn"))
    return Installation(place, policy_delay, same, other)


def on_node(name: str, operator: str = "In") -> dict[str, Any]:
    """Return Pod spec fields that schedule it on a Node or, with NotIn, on any other."""
    fields = [{"key": "metadata.name", "operator": operator, "values": [name]}]
    terms = {"nodeSelectorTerms": [{"matchFields": fields}]}
    return {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}}


def _unclear(reason: str) -> Callable[[], str]:
    def check() -> str:
        raise Unclear(reason)

    return check


NOT_IN_A_LAB: dict[str, Check] = {
    "pod-to-internet-connectivity": _unclear("there is no way out of a lab"),
    "pod-to-service-intranode-connectivity": _unclear("a lab has no DNS server that knows Services"),
    "pod-to-service-internode-connectivity": _unclear("a lab has no DNS server that knows Services"),
}
