"""Choose the cluster, the agent's settings and the suite's flags for each top-level test."""

from __future__ import annotations

from typing import Any

from runtime import features
from tests.cluster.antrea import outside

# Every feature gate is on for the whole run.
GATES = {name: True for name, gate in features.GATES.items() if not gate.default}
BRIDGING = ("enableBridgingMode=true", "trafficEncapMode=noEncap", "noSNAT=true")
BRIDGING_NETWORK = "192.168.240.0/24"  # the suite's IPPools without a VLAN must lie in the nodes' subnet
FLOWS = {
    "flowExporter": {
        "enable": True,
        "flowPollInterval": "1s",
        "activeFlowExportTimeout": "2s",
        "idleFlowExportTimeout": "1s",
    },
    "nodePortLocal": {"enable": True},
}
MULTICAST = {"multicast": {"enable": True, "igmpQueryInterval": "10s"}}
FLAGS = (
    "-provider=kind", "-deploy-antrea=false", "-prometheus", "-flow-visibility", "-networkpolicy-evaluation",
    f"-external-frr-cid={outside.BGP_ROUTER}", f"-external-frr-ips={outside.BGP_ROUTER_ADDRESS}",
)  # fmt: skip


def needs_bridging(test: str) -> bool:
    return test.startswith("TestAntreaIPAM")


def agent_settings(test: str) -> dict[str, Any]:
    """Return the keys of antrea-agent.conf that the test assumes."""
    if test.startswith("TestFlow"):
        return FLOWS
    if test in ("TestMulticast", "TestAntreaPolicy") or needs_bridging(test):
        return MULTICAST
    return {}


def extra_flags(test: str) -> list[str]:
    """Return the flags that the test needs in addition to ``FLAGS``.

    For TestMulticast in encap mode, -antrea-ipam only turns off the check of `ip mroute`. The agent forwards
    multicast with nftables, so the kernel has no multicast routes.
    """
    return ["-antrea-ipam"] if test == "TestMulticast" or needs_bridging(test) else []
