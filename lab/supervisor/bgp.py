"""The BGP router and the nodes' antrea-bgp containers, for a lab with the BGPPolicy gate."""

from __future__ import annotations

import sys

from agent.features.bgp.bird import Bird, find_program
from lab.addressing import outside_address, underlay_cidr
from lab.directory import LabDirectory, NodeDirectory
from lab.nodes import netns
from runtime.child import ProcessSpec

ROUTER = "bgp-router"
ROUTER_ASN = 65000
NOT_INSTALLED = "BIRD is not installed, so BGPPolicies have no effect; `tools/setup --bgp` installs it"
# The router never tries ARP or NDP for these ranges, so only BGP makes them reachable.
_ROUTED_ONLY = {4: "198.18.0.0/24", 6: "fd00:198:18::/64"}
# Those of the Pod, and one to read a checkout that another user owns.
_CAPABILITIES = ("setpriv", "--bounding-set", "-all,+net_admin,+net_bind_service,+net_raw,+dac_override")


def is_installed() -> bool:
    return find_program() is not None


def router_files(directory: LabDirectory) -> Bird:
    return Bird(directory.path / ROUTER / "bird.conf")


def router_config(session_options: str = "", cluster: int = 1) -> bytes:
    """Return a configuration that accepts every node from any other AS, and installs its routes."""
    text = f"""\
log stderr all;
router id {outside_address(4, cluster)};
protocol device {{}}
protocol bfd {{ interface "*" {{ interval 50 ms; multiplier 3; }}; }}
"""
    for version, nodes in ((4, underlay_cidr(cluster)), (6, "fd00:31::/48")):
        text += f"""\
protocol kernel {{ merge paths on; ipv{version} {{ export all; }}; }}
protocol static {{ ipv{version}; route {_ROUTED_ONLY[version]} blackhole; }}
protocol bgp nodes{version} {{
  local as {ROUTER_ASN};
  neighbor range {nodes} external;
  dynamic name "node_ipv{version}_";
  error wait time 1, 1;
  bfd on;
  {session_options}
  ipv{version} {{ import all; export none; }};
}}
"""
    return text.encode()


def router(directory: LabDirectory) -> ProcessSpec:
    files = router_files(directory)
    files.write_config(router_config(cluster=directory.facts().cluster))
    return ProcessSpec(
        ROUTER,
        (find_program() or "bird", "-f", "-c", str(files.config), "-s", str(files.socket)),
        directory.path / f"{ROUTER}.log",
        netns=netns.path_of(directory.control_netns),
    )


def speaker(directory: LabDirectory, node: NodeDirectory) -> ProcessSpec:
    return ProcessSpec(
        f"{node.name}/antrea-bgp",
        (*_CAPABILITIES, sys.executable, "-m", "agent.features.bgp.speaker", "--run-dir", str(node.run)),
        node.log / "antrea-bgp.log",
        netns=netns.path_of(directory.node_netns(node.name)),
    )
