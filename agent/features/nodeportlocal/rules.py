"""The nftables table that DNATs Node ports to Pods.

It stays when the agent exits, so Pods remain reachable. Changes affect only new connections.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.features.nodeportlocal.selection import Endpoint

TABLE = "inet antrea-nodeportlocal"

# These run before kube-proxy's rules. They cover the Node's own packets too, except on loopback, because a
# Pod could not reply to that source.
_HOOKS = """\
  chain prerouting {
    type nat hook prerouting priority dstnat - 1; policy accept;
    fib daddr type local jump ports
  }
  chain output {
    type nat hook output priority -101; policy accept;
    ip daddr 127.0.0.0/8 accept
    ip6 daddr ::1 accept
    fib daddr type local jump ports
  }
"""


def chains(numbers: Mapping[Endpoint, int]) -> str:
    """Return the table's chains for these port mappings. The text is deterministic."""
    maps, lines = [], ["  chain ports {"]
    for version, family in ((4, "ip"), (6, "ip6")):
        for protocol in ("tcp", "udp"):
            elements = [
                f"{number} : {endpoint.ip} . {endpoint.port}"
                for endpoint, number in sorted(numbers.items(), key=lambda item: item[1])
                if (endpoint.ip.version, endpoint.protocol) == (version, protocol)
            ]
            if elements:
                name, port = f"ports-{protocol}-{version}", f"{protocol} dport"
                key = f"typeof {port} : {family} daddr . {port}"
                maps.append(f"  map {name} {{ {key}; elements = {{ {', '.join(elements)} }}; }}")
                lines.append(f"    dnat {family} to {port} map @{name}")
    return "\n".join([*maps, *lines, "  }", _HOOKS])
