"""Drop packets between the Nodes of a lab, and read the results of the agents' probes."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from lab.handle import Lab
from lab.nodes import netns
from tests.support.lab import agent_get, command
from tests.support.waiting import wait_until


@contextmanager
def dropping(lab: Lab, **matches: str) -> Iterator[None]:
    """Drop the packets that enter the network at a port, such as u1 for node-1, and match its rule."""
    nft = ["nsenter", f"--net={netns.path_of(lab.directory.control_netns)}", "nft"]
    chains = "".join(
        f"chain {port} {{ type filter hook ingress device {port} priority 0; {match} drop; }}; "
        for port, match in matches.items()
    )
    subprocess.run([*nft, f"table netdev faults {{ {chains} }}"], check=True)
    try:
        yield
    finally:
        subprocess.run([*nft, "delete table netdev faults"], check=True)


def status(lab: Lab) -> tuple[str, list[str]]:
    """Return the line Connectivity of antctl status, and the reasons of its problems."""
    words = [command("antctl"), "--kubeconfig", str(lab.kubeconfig), "status", "-o", "json"]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    [found] = (each for each in json.loads(done.stdout)["components"] if each["name"] == "Connectivity")
    reasons = sorted(each["reason"] for each in found["problems"])
    assert done.returncode or not reasons, done
    return found["summary"], reasons


def wait_until_all_pass(lab: Lab, nodes: int, paths: int) -> None:
    summary = f"{nodes}/{nodes} Nodes probed; packets pass on {paths}/{paths} sampled paths"
    wait_until(lambda: status(lab), equals=(summary, []), timeout=90, interval=3)


def probed_nodes(lab: Lab, node: str) -> dict[str, int]:
    """Return an agent's gauge, without the states that no Node has. It is empty while the agent starts."""
    try:
        text = agent_get(lab, node, "/metrics")
    except subprocess.CalledProcessError:
        return {}
    found = re.findall(r'^antrea_agent_probed_nodes\{state="(\w+)"\} (\d+)', text, re.M)
    return {state: int(count) for state, count in found if int(count)}
