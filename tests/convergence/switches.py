"""The agent settings that a scenario turns on and off."""

from __future__ import annotations

from collections.abc import Iterable
from functools import reduce
from typing import Any

from agent import config
from lab.agentsettings import merged
from runtime import yamlwriting


def _gates(*names: str, on: bool = True) -> dict[str, Any]:
    return {"featureGates": dict.fromkeys(names, on)}


GATES = (
    "AntreaIPAM", "AntreaPolicy", "BGPPolicy", "Egress", "EgressSeparateSubnet", "EgressTrafficShaping",
    "FlowExporter", "L7NetworkPolicy", "NetworkPolicyStats", "NodeLatencyMonitor", "NodeNetworkPolicy",
    "PacketCapture", "ServiceExternalIP", "SupportBundleCollection", "Traceflow", "TrafficControl",
)  # fmt: skip
ALL_OFF = {
    **_gates(*GATES, "Multicluster", "SecondaryNetwork", on=False),
    **{key: {"enable": False} for key in ("antreaProxy", "nodePortLocal", "hostNetworkAcceleration")},
    "trafficEncryptionMode": "none",
}
FEATURES: dict[str, dict[str, Any]] = {
    **{gate: _gates(gate) for gate in GATES},
    "SecondaryNetwork": _gates("SecondaryNetwork", "AntreaIPAM"),
    "proxy": {"antreaProxy": {"enable": True}},
    "proxyAll": {"antreaProxy": {"enable": True, "proxyAll": True}},
    "nodePortLocal": {"nodePortLocal": {"enable": True}},
    "multicast": {"multicast": {"enable": True}},
    "acceleration": {"hostNetworkAcceleration": {"enable": True}},
    "multicluster": {**_gates("Multicluster"), "multicluster": {"enableGateway": True}},
    "stretchedPolicies": {"multicluster": {"enableStretchedNetworkPolicy": True}},
    "vxlan": {"tunnelType": "vxlan"},
    "tunnelPacketsFromPods": {"allowTunnelPacketsFromPods": True},
}
# Exactly one of these is on.
MODES: dict[str, dict[str, Any]] = {
    **{mode: {"trafficEncapMode": mode} for mode in ("encap", "noEncap", "hybrid", "networkPolicyOnly")},
    **{mode: {"trafficEncryptionMode": mode} for mode in ("wireGuard", "ipsec")},
    "bridging": {"trafficEncapMode": "noEncap", "noSNAT": True, "enableBridgingMode": True}
    | _gates("AntreaIPAM"),
}
# Why no switch disables these features of agent/registry.py.
WITHOUT_SWITCH = {
    **dict.fromkeys(("LocalAPI", "Ports", "Pods", "Peers", "HostNetwork", "PathMTU"), "always runs"),
    **dict.fromkeys(("NodeProbes", "OVSHealth", "HostTables", "Drops", "AFXDP"), "always runs"),
    "PodBandwidth": "always runs on the userspace datapath",
    "OVSAcceleration": "tests/e2e/test_acceleration.py changes its modes",
    "UpstreamLeftovers": "always runs, and changes nothing",
    **dict.fromkeys(("NetworkPolicies", "Egress"), "always runs; its feature gates are switched"),
    "ExternalNode": "runs only on machines that are not Nodes",
    "EarlyPods": "runs only with networkPolicyOnly, which needs another CNI plugin",
    "ForeignPods": "runs without networkPolicyOnly, and changes nothing",
}


def configuration(switches: Iterable[str], base: dict[str, Any]) -> str:
    """Return an antrea-agent.conf in which only these switches are on."""
    layers = [(FEATURES | MODES)[name] for name in sorted(switches)]
    return yamlwriting.dump(reduce(merged, [*layers, ALL_OFF, base]))


def settings(switches: Iterable[str]) -> config.Settings:
    """Raises ConfigurationError if the agent refuses the combination."""
    return config.parse(configuration(switches, {}), "the scenario")
