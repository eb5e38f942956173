"""Check each component of an installation. All checks raise CommandError."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace

from antctl.api.controller import CONTROLLER_INFO, GATES_PATH
from antctl.api.lookup import AGENT_INFOS, in_lab
from antctl.errors import Forbidden
from antctl.health.conditions import BETWEEN_NODES, HEARTBEAT, findings, for_installation, silence
from antctl.health.joining import is_of_start
from antctl.kube import manifests
from antctl.kube.client import (
    AGENT,
    AGGREGATOR,
    CONTROLLER,
    Kube,
    Object,
    abbreviate,
    condition,
    containers,
    name_of,
)
from antctl.kube.pods import container_statuses, diagnose, is_unreachable, node_of
from antctl.output import decode
from apis.antrea.health import ENCRYPTION, HELD_PODS, Finding
from apis.antrea.traceflows import NAMESPACE_LABEL
from apis.flow import standin
from apis.flow.query import GROUP as FLOW_GROUP
from client.resources import BGP_POLICIES, NODE_LATENCY_MONITORS, PACKET_CAPTURES, TRAFFIC_CONTROLS

CONTROLLER_LOG = "kubectl -n kube-system logs deployment/antrea-controller"
IN_LAB = "processes not checked: use antrea-lab status and antrea-lab logs"
REINSTALL = "Run antctl install again, or reapply your manifests. In a migration, run antctl migrate."
_DELETED_NODE = "Restart its kubelet to register it again, or wait until Kubernetes deletes its Pods."
CONTROLLER_TIMEOUT = 10.0  # seconds; kube-apiserver allows an aggregated API only 5 for its own check
# Kinds that are admitted even if the agents' feature gate of the same name is off.
_AGENT_KINDS = {
    "BGPPolicy": BGP_POLICIES,
    "NodeLatencyMonitor": NODE_LATENCY_MONITORS,
    "PacketCapture": PACKET_CAPTURES,
    "TrafficControl": TRAFFIC_CONTROLS,
}


@dataclass(frozen=True, slots=True)
class Problem:
    subject: str
    reason: str
    remedy: str


@dataclass(frozen=True, slots=True)
class Component:
    summary: str
    problems: list[Problem]
    complete: bool = True  # false if a part could not be checked, which is not a failure
    warnings: list[Problem] = field(default_factory=list)

    @property
    def state(self) -> str:
        if self.problems:
            return "Problem"
        return "Warning" if self.warnings else "OK" if self.complete else "Unknown"

    def add(self, subject: str, found: Iterable[Finding], log: str) -> None:
        """Add a daemon's findings. Those without a remedy become one problem, with the command ``log``."""
        causes: dict[tuple[str, str, str], list[str]] = {}
        for each in found:
            who = f"{subject} {each.replica}".rstrip()
            causes.setdefault((each.severity, who, each.remedy or log), []).append(each.cause)
        for (severity, who, remedy), texts in causes.items():
            listed = self.problems if severity == "failure" else self.warnings
            listed.append(Problem(who, " ".join(dict.fromkeys(texts)), remedy))


def workload(
    kube: Kube,
    path: str,
    *,
    rolls: bool = True,
    nodes: Container[str] | None = None,
    may_be_empty: bool = False,
    joining: Collection[str] = (),
) -> Component | None:
    """Check the Pods and the rollout of a Deployment or DaemonSet. Return None if it does not exist.

    If ``rolls`` is false, an upgrade leaves the Pods running, so outdated ones are healthy. If ``nodes`` is
    given, Pods on other Nodes are a problem: they stay Ready for a while after their Node is deleted.
    A DaemonSet's Pods on ``joining`` Nodes may be missing or still starting.
    """
    if not (found := kube.get(path)):
        return None
    name, namespace, status = name_of(found), found["metadata"]["namespace"], found.get("status", {})
    selector = ",".join(f"{key}={value}" for key, value in found["spec"]["selector"]["matchLabels"].items())
    pods = kube.items(f"/api/v1/namespaces/{namespace}/pods", labelSelector=selector)
    pods = [pod for pod in pods if pod["status"].get("phase") not in ("Failed", "Succeeded")]
    problems = []
    missing = len(set(joining) - set(map(node_of, pods)))
    starting = [pod for pod in pods if node_of(pod) in joining and _is_starting(pod)]
    pods = [pod for pod in pods if pod not in starting]
    for pod in pods:
        node = pod["spec"].get("nodeName")
        subject = f"{name} on {node or 'no Node'}"
        if node and nodes is not None and node not in nodes:
            problems.append(Problem(subject, "the Node was deleted", _DELETED_NODE))
        elif condition(pod, "Ready").get("status") != "True" or pod["metadata"].get("deletionTimestamp"):
            problems.append(Problem(subject, *diagnose(pod)))
    ready = len(pods) - len(problems)
    desired = found["spec"].get("replicas", status.get("desiredNumberScheduled", 0))
    updated = status.get("updatedReplicas", status.get("updatedNumberScheduled", 0))
    if status.get("observedGeneration") != found["metadata"]["generation"]:
        updated = 0
    summary = f"{min(ready, desired)}/{desired} ready" + (
        f", {updated} up to date" if updated < desired else ""
    )
    if not problems and not (
        ready <= desired <= ready + len(starting) + missing
        and (desired or may_be_empty)
        and (updated <= desired <= updated + missing or not rolls)
    ):
        reason = "the rollout has not finished" if desired else "it has no Pods"
        problems.append(
            Problem(name, reason, f"kubectl -n {namespace} describe {found['kind'].lower()} {name}")
        )
    if not problems:
        summary += f", {containers(found)[0]['image']}"
    return Component(summary, problems, complete=bool(problems) or ready == desired)


def _is_starting(pod: Object) -> bool:
    """Return whether a Pod is not ready, and none of its containers has failed."""
    restarts = any(each.get("restartCount") for each in container_statuses(pod))
    return condition(pod, "Ready").get("status") != "True" and not restarts


def _required_workload(
    kube: Kube,
    path: str,
    nodes: Container[str] | None = None,
    may_be_empty: bool = False,
    joining: Collection[str] = (),
) -> Component:
    if in_lab(kube.session):
        return Component(IN_LAB, [])
    missing = Problem(path.rpartition("/")[2], "it is not installed", REINSTALL)
    return workload(kube, path, nodes=nodes, may_be_empty=may_be_empty, joining=joining) or Component(
        "missing", [missing]
    )


def controllers(kube: Kube, installing: bool = False) -> Component:
    component = _required_workload(kube, CONTROLLER)
    found = _own_findings(kube.get(CONTROLLER_INFO), installing)
    if component.problems:  # they explain a silence
        found = [each for each in found if each.component != HEARTBEAT]
    component.add("antrea-controller", found, CONTROLLER_LOG)
    return component


def agent_log(node: str, info: Object) -> str:
    pod = info.get("podRef", {}).get("name")
    return f"kubectl -n kube-system logs {pod} -c antrea-agent" if pod else f"kubectl describe node {node}"


def _own_findings(info: Object, installing: bool) -> list[Finding]:
    found = [each for each in findings(info) if each.component not in BETWEEN_NODES]
    return for_installation(found) if installing else found


def agents(
    kube: Kube, unmoved: Collection[str] = (), installing: bool = False, joining: Collection[str] = ()
) -> Component:
    """Report for each Node that it is down, or else its Pod's state and its agent's own findings.

    ``unmoved`` are the Nodes that a migration has not finished moving. ``joining`` Nodes need not be
    ready yet, but what their agents report counts.
    """
    nodes = kube.linux_nodes()
    component = _required_workload(
        kube, AGENT, set(map(name_of, nodes)), may_be_empty=bool(unmoved), joining=joining
    )
    problems = {problem.subject: [problem] for problem in component.problems}
    infos = {name_of(info): info for info in kube.items(AGENT_INFOS)}
    unchecked, starting, warnings = [], [], []
    for node in (each for each in nodes if name_of(each) not in unmoved):
        subject, info = f"antrea-agent on {name_of(node)}", infos.get(name_of(node), {})
        describe = f"kubectl describe node {name_of(node)}"
        conditions = info.get("agentConditions") or []
        if not any(c["type"] == "CNIPluginReady" and c.get("reason") != "NotChecked" for c in conditions):
            unchecked.append(name_of(node))
        if is_unreachable(node):
            problems[subject] = [Problem(subject, "the Node is unreachable", describe)]
            continue
        own, ready = Component("", []), condition(node, "Ready")
        found, is_starting = _own_findings(info, installing), False
        if name_of(node) in joining:
            lasting = [each for each in found if not is_of_start(each, info)]
            found, is_starting = lasting, lasting != found or ready.get("status") == "False"
        own.add(subject, found, agent_log(name_of(node), info))
        warnings += own.warnings
        if subject in problems:
            if own.problems and not silence(conditions):
                [known], last = problems[subject], " ".join(each.reason for each in own.problems)
                problems[subject] = [replace(known, reason=f"{known.reason}; its last report: {last}")]
        elif own.problems:
            problems[subject] = own.problems
        elif is_starting:
            starting.append(name_of(node))
        elif ready.get("status") == "False":
            problems[subject] = [
                Problem(subject, f"the Node is not ready: {ready.get('message', '')}", describe)
            ]
    summary = component.summary
    if starting:
        summary += f"; not checked on joining Nodes: {abbreviate(starting, 3)}"
    elif unchecked and not problems and not in_lab(kube.session):
        summary += f"; CNI directories not checked on {abbreviate(unchecked, 3)}"
    listed = [each for some in problems.values() for each in some]
    return Component(summary, listed, component.complete and not starting, warnings)


def between_nodes(kube: Kube, name: str, unmoved: Container[str] = ()) -> Component:
    """Collect the agents' findings of the component ``name``, which is one of ``BETWEEN_NODES``."""
    nodes = {name_of(node): node for node in kube.linux_nodes()}
    running = {
        node
        for node in nodes
        if node not in unmoved and condition(nodes[node], "Ready").get("status", "True") == "True"
    }
    component = Component("", [])
    for info in kube.items(AGENT_INFOS):
        if (node := name_of(info)) in nodes and node not in unmoved:
            found = (each for each in findings(info, running) if each.component == name)
            component.add(f"antrea-agent on {node}", found, agent_log(node, info))
    return component


def held_pods(kube: Kube) -> Component | None:
    """Return None if no agent reports a held Pod."""
    component = between_nodes(kube, HELD_PODS)
    nodes = {each.subject.rpartition(" ")[2] for each in component.problems}
    return replace(component, summary=f"held on {abbreviate(sorted(nodes), 3)}") if nodes else None


def agent_reports(kube: Kube, nodes: Collection[str]) -> list[Problem]:
    """Return the problems that the agents of some Nodes report, or that they have not reported yet."""
    component = Component("", [])
    for node in nodes:
        info = kube.get(f"{AGENT_INFOS}/{node}")
        found = _own_findings(info if "antrea-py" in info.get("version", "") else {}, installing=True)
        # Encryption needs the other Nodes, which may not have moved yet.
        component.add(
            f"antrea-agent on {node}", (f for f in found if f.component != ENCRYPTION), "antctl status"
        )
    return component.problems


_CHECK_SERVICE = (
    "Check that the Service {namespace}/{name} has ready Pods, and that no firewall blocks "
    "kube-apiserver (docs/get-started/install.md#firewall-ports)."
)


def api_services(kube: Kube) -> Component:
    parts = [manifests.BASE, *([manifests.FLOWS] if kube.get(AGGREGATOR) else [])]
    expected = [name_of(obj) for obj in manifests.own_objects(parts).values() if obj["kind"] == "APIService"]
    services = kube.items("/apis/apiregistration.k8s.io/v1/apiservices")
    found = {name_of(each): each for each in services if each["spec"].get("service")}
    names = sorted({*expected, *(name for name in found if name.endswith(".antrea.io"))})
    problems = []
    for name in names:
        if name not in found:
            problems.append(Problem(name, "the APIService is missing", REINSTALL))
        elif (available := condition(found[name], "Available")).get("status") != "True":
            problems.append(_unavailable(found[name], available.get("message") or "it is not available"))
        elif replaced := standin.replaced_service(found[name]):
            reason = "antrea-controller stands in, because kube-apiserver does not reach flow-aggregator"
            problems.append(
                Problem(name, reason, _CHECK_SERVICE.format(namespace=replaced.namespace, name=replaced.name))
            )
    return Component(f"{len(names) - len(problems)}/{len(names)} available", problems)


def _unavailable(api_service: Object, cause: str) -> Problem:
    """Kubernetes deletes a Namespace only if it can discover all API groups."""
    name, spec = name_of(api_service), api_service["spec"]
    remedy = _CHECK_SERVICE.format(**spec["service"])
    if spec.get("group") == FLOW_GROUP:
        remedy += (
            f" To leave the aggregator stopped, run kubectl delete apiservice {name}, "
            "and apply its manifests again when you start it."
        )
    return Problem(
        name, f"Kubernetes cannot finish deleting any Namespace until it is available: {cause}", remedy
    )


def feature_gates(kube: Kube) -> Component | None:
    """Report objects that the agents ignore because their gate is off. Return None if there are none."""
    used = []
    for kind, resource in _AGENT_KINDS.items():
        with suppress(Forbidden):
            # A team's LocalPacketCapture must not make the cluster unhealthy.
            if kube.items(resource.path(), labelSelector=f"!{NAMESPACE_LABEL}"):
                used.append(kind)
    problems = [
        Problem(
            gate["name"],
            "its objects have no effect, because the feature gate is off",
            f"Set featureGates.{gate['name']} to true in antrea-agent.conf, or delete the objects.",
        )
        for gate in (decode(kube.session.resource(GATES_PATH, silence=CONTROLLER_TIMEOUT)) if used else ())
        if gate["component"] == "agent" and gate["name"] in used and gate["status"] == "Disabled"
    ]
    return Component(f"{len(problems)} needed but off", problems) if problems else None
