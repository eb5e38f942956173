"""Measure the resources that must stay flat. Memory and disk use are in KiB."""

from __future__ import annotations

import os
import re
import subprocess
from collections import Counter
from contextlib import suppress
from pathlib import Path

from client.leaderelection.lease import LEASE
from client.resources import LEASES
from client.rest import RestClient
from lab.addressing import CONTROLLER_PORT, controller_addresses, outside_address
from lab.handle import Lab
from lab.supervisor.plan import controller_pod
from tests.chaos import stages
from tests.chaos.schedule import CONTROLLERS, LONG_LIVED, NODES

_COUNTER = re.compile(r" table=23[89],")  # the flow exporter's, which come and go with connections
# Egress exempts two Nodes with neighboring addresses or Pod CIDRs in one flow. It counts twice, because
# faults change both.
_TWO_NODES = re.compile(r",nw_dst=(172\.31\.0\.\d+/31|10\.10\.\d+\.0/23) ")
# Whether a Node has a flow for these addresses depends on the DNS responses that it has seen.
_RESOLVED = (stages.CACHED, *stages.ROTATING, outside_address(4))
_LEARNED = re.compile(rf",nw_dst=({'|'.join(map(re.escape, _RESOLVED))}) actions=conjunction")
# Each command prints one line for each item, and a constant number of other lines.
_LISTINGS = {
    "flows": "ovs-ofctl -O OpenFlow15 --no-names --no-stats dump-flows br-int",
    "groups": "ovs-ofctl -O OpenFlow15 dump-groups br-int",
    "ports": "ovs-vsctl --timeout=10 list-ports br-int",
    "secondary ports": "ovs-vsctl --timeout=10 list-ports br-secondary",
    "routes": "ip -4 route show table all",
    "nftables": "nft list ruleset",
}


def disk_use(*directories: Path) -> int:
    total = 0
    for directory in directories:
        for path in directory.rglob("*"):
            with suppress(FileNotFoundError):
                total += path.lstat().st_blocks // 2
    return total


async def controller_role(client: RestClient) -> str:
    """Return the role of the measured controller. A leader has more watches than a standby."""
    lease = (await client.request("GET", LEASES.path(LEASE, "kube-system"))).json()
    holder = (lease["spec"].get("holderIdentity") or "").partition("_")[0]
    return "leader" if holder == controller_pod(1)["POD_NAME"] else "standby"


def _expected_connections(lab: Lab) -> int:
    """Count the connections of the measured controller's clients, which faults move between the replicas.

    An agent has three, and at times an idle one. Any more count as a leak.
    """
    address = f"{controller_addresses(2)[1]}:{CONTROLLER_PORT}"
    command = ["ss", "-N", lab.directory.control_netns, "-Htn", "state", "established", "src", address]
    lines = subprocess.check_output(command, text=True).splitlines()
    clients = Counter(line.split()[-1].rpartition(":")[0] for line in lines)
    return sum(min(4, count) for count in clients.values())


def _anonymous_memory(pid: int) -> int:
    """Exclude mapped files, because the kernel can reclaim their pages and so hide a leak."""
    status = Path(f"/proc/{pid}/status").read_text()
    return sum(map(int, re.findall(r"^(?:RssAnon|VmSwap):\s+(\d+)", status, re.MULTILINE)))


def sample(lab: Lab, role: str) -> dict[str, int]:
    values = {}
    for name in LONG_LIVED:
        process = lab.process(name)
        with suppress(FileNotFoundError):  # the run reports the exit
            values[f"{name} descriptors"] = len(os.listdir(f"/proc/{process['pid']}/fd"))
            values[f"{name} memory"] = _anonymous_memory(process["pid"])
    if descriptors := values.pop(f"{CONTROLLERS[1]} descriptors", 0):
        values[f"{CONTROLLERS[1]} {role} descriptors"] = descriptors - _expected_connections(lab)
    for node in map(lab.directory.node, NODES):
        values[f"{node.name} disk"] = disk_use(node.run, node.cni, node.path / "captures")
        for name, command in _LISTINGS.items():
            listing = lab.run_on_node(node.name, command.split(), check=False)
            if listing.returncode == 0:
                values[f"{node.name} {name}"] = listing.stdout.count("\n")
                if name == "flows":
                    counters, learned, merged = (
                        len(each.findall(listing.stdout)) for each in (_COUNTER, _LEARNED, _TWO_NODES)
                    )
                    values[f"{node.name} counters"] = counters
                    values[f"{node.name} flows"] += merged - counters - learned
    values["controllers disk"] = disk_use(*map(lab.directory.controller_of, range(2)))
    return values
