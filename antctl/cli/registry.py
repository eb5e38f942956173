"""The table of commands: where each may run and which module has it. Modules are imported when called."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Spec:
    group: str  # empty: a command of its own
    name: str
    aliases: tuple[str, ...]
    modes: str  # letters of antctl.api.mode.Mode: A agent, C controller's Pod, R remote, F flow aggregator
    module: str  # below antctl.commands; has build(spec, mode) -> click.Command
    help: str
    fails_in: str = ""  # modes that offer the command, as upstream does, although it cannot succeed there


# Every group exists in every mode, even if it has no commands there (then it is not shown in the help).
GROUPS = {
    "check": "Check a cluster before or after installation",
    "get": "Print the state of a component",
    "mc": "Sub-commands of multi-cluster feature",
    "query": "Find the policies that affect Pods",
    "set": "Change the configuration of a component",
    "upgrade": "Sub-commands for upgrade operations",
}
# Groups inside a group, by their full path. Each exists only in the modes in which it has commands.
SUBGROUPS = {
    "mc create": "Create a member token",
    "mc delete": "Delete a member token",
    "mc deploy": "Install or upgrade the multi-cluster controller",
    "mc get": "Print multi-cluster resources",
}

COMMANDS = (
    Spec("", "version", (), "ACRF", "version", "Print version information"),
    Spec("", "log-level", (), "ACF", "loglevel", "Show or set log verbosity level"),
    Spec(
        "get",
        "networkpolicy",
        ("networkpolicies", "netpol"),
        "ACR",
        "networkpolicy",
        "Print computed network policies",
    ),
    Spec("get", "addressgroup", ("addressgroups", "ag"), "ACR", "groups", "Print the peers of policy rules"),
    Spec(
        "get",
        "appliedtogroup",
        ("appliedtogroups", "atg"),
        "ACR",
        "groups",
        "Print the Pods that policies apply to",
    ),
    Spec(
        "get",
        "controllerinfo",
        ("controllerinfos", "ci"),
        "CR",
        "infos",
        "Print the controller's health and object counts",
    ),
    Spec(
        "get", "agentinfo", ("agentinfos", "ai"), "A", "infos", "Print the agent's health and object counts"
    ),
    Spec(
        "get",
        "podinterface",
        ("podinterfaces", "pi"),
        "A",
        "podinterface",
        "Print the network interfaces of the Node's Pods",
    ),
    Spec("get", "ovsflows", ("of",), "A", "ovsflows", "Dump OVS flows"),
    Spec("get", "fqdncache", (), "A", "fqdncache", "Print the addresses of domain names in policies"),
    Spec(
        "get",
        "networkpolicystats",
        (),
        "AR",
        "networkpolicystats",
        "Print the traffic counters of policy rules",
    ),
    Spec("get", "memberlist", ("ml",), "A", "memberlist", "Print which Nodes are alive, according to gossip"),
    Spec("get", "podmulticaststats", (), "A", "podmulticaststats", "Print the Pods' multicast packet counts"),
    Spec(
        "get",
        "serviceexternalip",
        ("seip", "serviceexternalips"),
        "A",
        "serviceexternalip",
        "Print the external IPs of Services and their assigned Nodes",
    ),
    Spec("get", "bgppolicy", (), "A", "bgp", "Print the BGPPolicy that applies to the Node"),
    Spec("get", "bgppeers", ("bgppeer",), "A", "bgp", "Print the BGP peers and the state of each session"),
    Spec("get", "bgproutes", ("bgproute",), "A", "bgp", "Print the routes that the Node advertises"),
    Spec("get", "flowrecords", (), "F", "flowrecords", "Print the flows that the aggregator is tracking"),
    Spec("get", "recordmetrics", (), "F", "flowrecords", "Print record counts and the state of the sinks"),
    Spec("set", "flow-aggregator", (), "RF", "setaggregator", "Change settings of the flow aggregator"),
    Spec("", "trace-packet", (), "A", "tracepacket", "Trace a packet through the flows of Open vSwitch"),
    Spec("get", "featuregates", (), "ACR", "featuregates", "Print the feature gates and their status"),
    Spec(
        "query",
        "endpoint",
        ("endpoints",),
        "CR",
        "endpoint",
        "Print the policies that select a Pod (in the controller's Pod)",
        fails_in="R",
    ),
    Spec(
        "query",
        "networkpolicyevaluation",
        ("networkpoliciesevaluation", "networkpolicyeval", "networkpolicieseval", "netpoleval"),
        "CR",
        "networkpolicyevaluation",
        "Print the effective rule for traffic from one Pod to another",
    ),
    Spec(
        "",
        "traceflow",
        ("tf", "traceflows"),
        "ACR",
        "traceflow",
        "Trace a packet's path through the cluster",
    ),
    Spec(
        "",
        "packetcapture",
        ("pc", "packetcaptures"),
        "ACR",
        "packetcapture",
        "Capture a Pod's packets",
        fails_in="A",
    ),
    Spec("upgrade", "api-storage", (), "R", "apistorage", "Rewrite Antrea's objects in the storage version"),
    Spec("", "explain", (), "R", "explain", "Explain why policies allow or deny a connection"),
    Spec("", "flows", (), "R", "flows", "Print recorded connections and their policy verdicts"),
    Spec("", "what-if", (), "R", "whatif", "Print which connections a change would open or close"),
    Spec("", "lint", (), "R", "lint", "Find mistakes in network policies"),
    Spec("", "verify", (), "R", "verify", "Check that policies allow and deny the expected connections"),
    Spec("", "ui", (), "R", "ui", "Show health, policies, reachability and flows in a browser"),
    Spec("", "supportbundle", (), "ACR", "supportbundle", "Collect support bundles of controller and agents"),
    Spec("", "install", (), "R", "install", "Install or upgrade antrea-py in a cluster"),
    Spec("", "migrate", (), "R", "install", "Replace a running cluster's network plugin, or go back"),
    Spec("", "status", (), "R", "install", "Show whether the installation is healthy"),
    Spec("", "uninstall", (), "R", "install", "Remove antrea-py from a cluster"),
    Spec("check", "cluster", (), "R", "check", "Check that the cluster can run Antrea"),
    Spec("check", "installation", (), "R", "check", "Test an installation with temporary Pods"),
    Spec(
        "",
        "proxy",
        (),
        "CR",
        "proxy",
        "Run a reverse proxy to the API of the controller or of an agent",
        fails_in="C",
    ),
    Spec("mc", "init", (), "R", "mc", "Create a ClusterSet in the leader cluster"),
    Spec("mc", "join", (), "R", "mc", "Check this cluster and join it to a ClusterSet"),
    Spec("mc", "leave", (), "R", "mc", "Remove this member cluster from its ClusterSet"),
    Spec("mc", "destroy", (), "R", "mc", "Delete a ClusterSet and its tokens in the leader cluster"),
    Spec("mc", "status", (), "R", "mc", "Show whether the ClusterSet is healthy"),
    Spec("mc create", "membertoken", (), "R", "mc", "Create a member's token in the leader cluster"),
    Spec("mc delete", "membertoken", (), "R", "mc", "Revoke a member's token in the leader cluster"),
    Spec("mc deploy", "leadercluster", (), "R", "mc", "Install the controller of a leader cluster"),
    Spec("mc deploy", "membercluster", (), "R", "mc", "Install the controller of a member cluster"),
    Spec("mc get", "clusterset", ("clustersets",), "R", "mc", "Print ClusterSets"),
    Spec("mc get", "joinconfig", (), "R", "mc", "Print the file that a member needs to join"),
    Spec("mc get", "membertoken", ("membertokens",), "R", "mc", "Print the leader's member tokens"),
    Spec("mc get", "resourceexport", ("resourceexports", "re"), "R", "mc", "Print the leader's exports"),
    Spec("mc get", "resourceimport", ("resourceimports", "ri"), "R", "mc", "Print the leader's imports"),
)


def available(mode_letter: str) -> list[Spec]:
    return [spec for spec in COMMANDS if mode_letter in spec.modes]


def is_group(words: Sequence[str]) -> bool:
    return " ".join(words) in GROUPS | SUBGROUPS


def subgroups(group: str, mode_letter: str) -> dict[str, str]:
    """Return the help text of each group inside ``group``, by its last word."""
    paths = {spec.group for spec in available(mode_letter) if spec.group.startswith(f"{group} ")}
    return {path.split()[-1]: SUBGROUPS[path] for path in paths}


def only_in_pods(words: Sequence[str]) -> str:
    """Return a hint about which Pod runs this command, or "" if it is not limited to Antrea's Pods."""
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
    """Return instructions for running a command in a Pod. ``place`` is the target for antrea-lab exec."""
    return (
        f"kubectl exec -n {namespace} {pod} -- antctl {command} "
        f"(in a lab: antrea-lab exec {place} -- antctl {command})"
    )
