"""Read the drop reasons in flows, nftables rules and metrics."""

from __future__ import annotations

import re
from collections import Counter

from apis.antrea.drops import BY_CODE, BY_WORD, DropReason
from lab.handle import Lab
from tests.support.lab import agent_get

_COUNTED = re.compile(r"set_field:0x(\w+)00/0xff00->reg2,resubmit\(,250\)(,?)")


def dropping(reason: DropReason) -> str:
    """Return the actions of a drop flow, as ovs-ofctl prints them for OpenFlow 1.5."""
    return f"actions=set_field:{reason.code << 8:#x}/0xff00->reg2,resubmit(,250)"


def without_reason(flow: str) -> str:
    """Return a flow as it would be if it did not count what it drops."""
    flow = _COUNTED.sub(lambda found: "" if int(found[1], 16) in BY_CODE else found[0], flow)
    return f"{flow}drop" if flow.endswith("actions=") else flow


def counted(lab: Lab, node: str) -> Counter[DropReason]:
    pattern = r'^antrea_agent_dropped_packets_total\{reason="(\w+)"\} (.*)'
    found = re.findall(pattern, agent_get(lab, node, "/metrics"), re.MULTILINE)
    return Counter({BY_WORD[word]: int(float(count)) for word, count in found})


def drops_without_reason(lab: Lab, node: str) -> list[str]:
    """Return the Node's flows and nftables rules that drop packets without a reason."""
    flows = lab.run_on_node(node, ["ovs-ofctl", "-O", "OpenFlow15", "dump-flows", "br-int"]).stdout
    assert _COUNTED.search(flows), flows
    found = [flow for flow in flows.splitlines() if flow.endswith("=drop") and "table=250," not in flow]
    for table in re.findall(r"table \w+ antrea\S*", lab.run_on_node(node, ["nft", "list", "tables"]).stdout):
        for rule in lab.run_on_node(node, ["nft", "list", *table.split()]).stdout.splitlines():
            statements, _, comment = rule.partition(' comment "')
            drops = re.search(r"\s(drop|reject)\b", re.sub(r'"[^"]*"', "", statements))
            if drops and not comment.startswith(("dropped: ", "not counted")):
                found.append(rule)
    return found
