"""Find the current addresses and namespaces of Pods and nodes, also while the Kubernetes API is down."""

from __future__ import annotations

import fcntl
import json
import socket
from contextlib import suppress

from lab.addressing import NodeAddresses
from lab.directory import from_record
from lab.handle import Lab
from lab.nodes.kubelet.sandbox import Sandbox
from tests.support.multicast import Host
from tests.support.podnet import inside

ABSENT = Host("", "")
_SIOCGIFADDR = 0x8915


def of_node(lab: Lab, node: str) -> NodeAddresses:
    return from_record(NodeAddresses, json.loads((lab.directory.node(node).path / "node.json").read_text()))


def of_pods(lab: Lab, node: str) -> dict[str, Host]:
    """Return, by name, the node's Pods whose containers run."""
    found = {}
    for path in (lab.directory.node(node).kubelet / "sandboxes").glob("*.json"):
        with suppress(FileNotFoundError):
            sandbox = from_record(Sandbox, json.loads(path.read_text()))
            if sandbox.ips and sandbox.has_netns:
                found[sandbox.name] = Host(sandbox.netns_path, sandbox.ips[0])
    return found


def secondary(pod: Host) -> Host:
    """Return the Pod with the address of its second interface, or ABSENT."""
    with suppress(OSError), inside(pod.netns), socket.socket() as sock:
        reply = fcntl.ioctl(sock, _SIOCGIFADDR, b"eth1".ljust(40, b"\0"))
        return Host(pod.netns, socket.inet_ntoa(reply[20:24]))
    return ABSENT
