"""The table of commands: where each may run and which module has it. Modules are imported when called."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Spec:
    group: str  # empty: a command of its own
    name: str
    aliases: tuple[str, ...]
    modes: str  # letters of antctl.mode.Mode: A agent, C controller's Pod, R remote, F flow aggregator
    module: str  # below antctl.commands; has build(spec, mode) -> click.Command
    help: str


# Every group exists in every mode, even if it has no commands there (then it is not shown in the help).
GROUPS = {
    "check": "Performs pre and post installation checks",
    "get": "Get the status or resource of a topic",
    "mc": "Sub-commands of multi-cluster feature",
    "query": "Execute a user-provided query",
    "upgrade": "Sub-commands for upgrade operations",
}

COMMANDS = (
    Spec("", "version", (), "ACRF", "version", "Print version information"),
    Spec("", "log-level", (), "ACF", "loglevel", "Show or set log verbosity level"),
    Spec(
        "get", "networkpolicy", ("networkpolicies", "netpol"), "ACR", "networkpolicy", "Print NetworkPolicies"
    ),
    Spec("get", "addressgroup", ("addressgroups", "ag"), "ACR", "groups", "Print address groups"),
    Spec("get", "appliedtogroup", ("appliedtogroups", "atg"), "ACR", "groups", "Print appliedto groups"),
    Spec(
        "get",
        "controllerinfo",
        ("controllerinfos", "ci"),
        "CR",
        "infos",
        "Print Antrea controller's basic information",
    ),
    Spec("get", "agentinfo", ("agentinfos", "ai"), "A", "infos", "Print agent's basic information"),
    Spec(
        "get",
        "podinterface",
        ("podinterfaces", "pi"),
        "A",
        "podinterface",
        "Print Pod's network interface information",
    ),
    Spec("get", "ovsflows", ("of",), "A", "ovsflows", "Dump OVS flows"),
    Spec("get", "fqdncache", (), "A", "fqdncache", "Print the addresses of domain names in policies"),
    Spec(
        "get",
        "networkpolicystats",
        (),
        "A",
        "networkpolicystats",
        "Print what policies have let through and stopped on the node",
    ),
    Spec("get", "memberlist", ("ml",), "A", "memberlist", "Print which nodes are alive"),
    Spec(
        "get",
        "serviceexternalip",
        ("seip", "serviceexternalips"),
        "A",
        "serviceexternalip",
        "Print external IPs of Services and the nodes that answer for them",
    ),
    Spec("get", "flowrecords", (), "F", "flowrecords", "Print the flows that the aggregator is tracking"),
    Spec("get", "recordmetrics", (), "F", "flowrecords", "Print how many records came, left and were lost"),
    Spec("", "trace-packet", (), "A", "tracepacket", "Trace a packet through the flows of Open vSwitch"),
    Spec("get", "featuregates", (), "ACR", "featuregates", "Get feature gates list"),
    Spec(
        "query",
        "endpoint",
        ("endpoints",),
        "CR",
        "endpoint",
        "Print the policies that concern a Pod (in the controller's Pod)",
    ),
    Spec(
        "query",
        "networkpolicyevaluation",
        ("networkpoliciesevaluation", "networkpolicyeval", "networkpolicieseval", "netpoleval"),
        "CR",
        "networkpolicyevaluation",
        "Print the rule that decides about the traffic from one Pod to another",
    ),
    Spec(
        "",
        "traceflow",
        ("tf", "traceflows"),
        "ACR",
        "traceflow",
        "Show what becomes of a packet, node by node",
    ),
    Spec("", "explain", (), "R", "explain", "Print whether policies let a connection pass, and why"),
    Spec("", "flows", (), "R", "flows", "Print who talked to whom, and what policies did about it"),
    Spec("", "what-if", (), "R", "whatif", "Print which connections a change would open or close"),
    Spec("", "ui", (), "R", "ui", "Show health, policies, reachability and flows in a browser"),
    Spec("", "supportbundle", (), "ACR", "supportbundle", "Collect support bundles of controller and agents"),
    Spec("check", "cluster", (), "R", "check", "Runs pre installation checks"),
    Spec("check", "installation", (), "R", "check", "Runs post installation checks"),
    Spec("", "proxy", (), "CR", "proxy", "Run a reverse proxy to the API of the controller or of an agent"),
)


def available(mode_letter: str) -> list[Spec]:
    return [spec for spec in COMMANDS if mode_letter in spec.modes]


def only_in_pods(words: Sequence[str]) -> str:
    """For who is outside: where the command of these words runs, if in Antrea's Pods alone; else empty."""
    for spec in COMMANDS:
        path = [spec.group, spec.name] if spec.group else [spec.name]
        if "R" in spec.modes or list(words[: len(path) - 1]) != path[:-1]:
            continue
        if words[len(path) - 1 : len(path)] and words[len(path) - 1] in (spec.name, *spec.aliases):
            command = " ".join(path)
            if spec.modes == "F":
                name = "flow-aggregator"
                return f"Only in the aggregator's Pod: {in_pod(command, f'deploy/{name}', name, name)}"
            return f"Only in Antrea's Pods: {in_pod(command)}"
    return ""


def in_pod(
    command: str, pod: str = "antrea-agent-…", place: str = "node/NODE", namespace: str = "kube-system"
) -> str:
    """How to run a command there. ``place`` is the Pod's name for antrea-lab, which has no kubectl exec."""
    return (
        f"kubectl exec -n {namespace} {pod} -- antctl {command} "
        f"(in a lab: antrea-lab exec {place} -- antctl {command})"
    )
