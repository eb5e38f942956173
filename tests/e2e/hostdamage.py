"""Somebody reloads a node's firewall, cleans up its routes, or sets it up anew, while pods talk."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from lab.inventory import LabPod
from tests.e2e.servicelab import PATIENCE, ServiceLab
from tests.e2e.test_egress import API, Outside
from tests.support.waiting import eventually

NODE = "node-1"
SELECTED = {"client": "172.31.0.201", "one": "203.0.113.11", "two": "203.0.113.11"}  # by pod, its Egress IP
GATEWAY = "203.0.113.1"  # the host outside is that, too

SETTINGS = (
    "net.ipv4.ip_forward",
    "net.ipv6.conf.all.forwarding",
    "net.ipv4.conf.antrea-gw0.arp_announce",
    "net.ipv4.conf.antrea-gw0.route_localnet",
    "net.ipv4.conf.antrea-egress0.promote_secondaries",
)
DAMAGES = (
    "nft flush ruleset",  # as every `systemctl restart nftables` of Debian does
    "nft delete table inet antrea-egress",
    "nft delete table inet antrea",
    "ip rule del table 101",  # as systemd-networkd does with rules that are not its own
    "ip route flush table 101",
    "ip route flush proto 97",
    "ip route flush proto 98",
    "ip -6 route flush proto 97",
    "ip neigh flush nud permanent",
    "ip addr flush dev antrea-egress0",
    "ip addr flush dev antrea-gw0 scope global",
    "ip link set antrea-gw0 down",
    f"sysctl -w {' '.join(f'{name}=0' for name in SETTINGS)}",
)
LOOK = f"""
nft list tables | while read -r _ table; do nft --stateless list table $table; done
ip -br addr; ip rule; ip route show table 101
for version in 4 6; do
    for maker in 97 98; do ip -$version route show proto $maker; done
    ip -$version neigh show nud permanent
done
sysctl {" ".join(SETTINGS)}
"""


def objects() -> Iterator[dict[str, Any]]:
    """An Egress IP of the nodes' subnet, one of another, and a policy for the node."""
    subnet = {"gateway": GATEWAY, "prefixLength": 24}
    for name, ip, label, more in (
        ("near", SELECTED["client"], "client", {}),
        ("far", SELECTED["one"], "web", {"subnetInfo": subnet}),
    ):
        pool = {"ipRanges": [{"start": ip, "end": ip}], "nodeSelector": of_node(), **more}
        yield {"apiVersion": API, "kind": "ExternalIPPool", "metadata": {"name": name}, "spec": pool}
        spec = {"appliedTo": {"podSelector": {"matchLabels": {"app": label}}}, "externalIPPool": name}
        yield {"apiVersion": API, "kind": "Egress", "metadata": {"name": name}, "spec": spec}
    rule = {"action": "Drop", "ports": [{"protocol": "TCP", "port": 9}]}
    spec = {"priority": 5, "appliedTo": [{"nodeSelector": of_node()}], "ingress": [rule]}
    yield {"apiVersion": API, "kind": "ClusterNetworkPolicy", "metadata": {"name": "node"}, "spec": spec}


def of_node() -> dict[str, Any]:
    return {"matchLabels": {"kubernetes.io/hostname": NODE}}


async def test_what_somebody_takes_from_a_node_is_put_back(world: ServiceLab) -> None:
    """All of it, and meanwhile nobody outside sees a selected pod with another address than its Egress IP."""
    pods = [world.pods[name] for name in SELECTED]
    port = {"nodeportlocal.antrea.io/enabled": "true"}
    async with (
        world.given(*objects()),
        world.service("web", type="NodePort", annotations=port) as web,
    ):
        await eventually(lambda: leave(pods), timeout=30)
        await world.expect("outside", ["172.31.0.1"], {"one", "two"}, port=web.node_ports["TCP"])
        before = await settled(world)
        assert {"antrea-policies", "antrea-nodeportlocal", "antrea-proxy", "169.254.0.253"} <= set(before)
        with Outside(pods) as outside:
            for damage in DAMAGES:
                world.lab.run_on_node(NODE, damage.split(), check=False)
                await put_back(world, before, damage)
        assert {pod.name: outside.seen(pod) for pod in pods} == {name: [ip] for name, ip in SELECTED.items()}
        await eventually(lambda: leave(pods), timeout=30)
        await world.expect("outside", ["172.31.0.1"], {"one", "two"}, port=web.node_ports["TCP"])


async def leave(pods: Sequence[LabPod]) -> bool:
    """Whether all are seen with their Egress IPs."""
    with Outside(pods) as outside:
        await asyncio.sleep(0.2)
    return [outside.seen(pod)[-1:] for pod in pods] == [[SELECTED[pod.name]] for pod in pods]


async def look(world: ServiceLab) -> list[str]:
    """What the node's host has of the agent, in any order. Link-local addresses are the kernel's."""
    shown = await asyncio.to_thread(world.lab.run_on_node, NODE, ["sh", "-c", LOOK])
    words = shown.stdout.replace(",", " ").split()
    return sorted(word for word in words if not word.startswith("fe80:"))


async def put_back(world: ServiceLab, before: Sequence[str], damage: str) -> None:
    deadline = time.monotonic() + PATIENCE
    while (found := await look(world)) != before:
        lacking, foreign = Counter(before) - Counter(found), Counter(found) - Counter(before)
        assert time.monotonic() < deadline, f"{damage}: without {dict(lacking)}, but with {dict(foreign)}"


async def settled(world: ServiceLab) -> list[str]:
    before: list[str] = []
    while (found := await look(world)) != before:
        before = found
        await asyncio.sleep(0.5)
    return before
