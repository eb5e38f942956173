"""Create upstream's bridge, links, routes, iptables chains and ipsets. All functions block."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

from pyroute2 import IPSet

BRIDGE, GATEWAY, TUNNEL, EGRESS = "br-int", "antrea-gw0", "antrea-tun0", "antrea-egress0"
TUNNEL_PORT, GATEWAY_PORT = 32768, 32769
TRANSPORT, MTU = "eth0", 1450
LOCAL_TTL = 255  # no forwarded packet can have it
RUN_DIR = Path("/var/run/openvswitch")
JUMPS = {
    "raw": {"PREROUTING": "prerouting", "OUTPUT": "output"},
    "mangle": {"PREROUTING": "prerouting", "OUTPUT": "output"},
    "filter": {"FORWARD": "forwarding"},
    "nat": {"POSTROUTING": "postrouting"},
}


@dataclass(frozen=True)
class Node:
    name: str
    ip: str
    cidr: IPv4Network

    @property
    def gateway(self) -> str:
        return str(self.cidr[1])


@dataclass(frozen=True)
class Pod:
    port: str
    ofport: int
    ids: Mapping[str, str]  # the port's external_ids

    @property
    def ip(self) -> str:
        return self.ids["ip-address"]

    def is_in(self, group: Mapping[str, Any]) -> bool:
        reference = {"name": self.ids["pod-name"], "namespace": self.ids["pod-namespace"]}
        return any(member.get("pod") == reference for member in group.get("groupMembers") or ())


def run(command: str, *arguments: str, check: bool = True, **options: Any) -> str:
    """Run a command that is split at spaces, with further arguments that are not. Raises OSError."""
    done = subprocess.run([*command.split(), *arguments], capture_output=True, text=True, **options)
    if check and done.returncode:
        raise OSError(f"`{command}` failed: {done.stderr or done.stdout}")
    return done.stdout


def vsctl(command: str, *arguments: str) -> str:
    return run(f"ovs-vsctl --timeout=30 --retry {command}", *arguments).strip()


def sysctl(name: str, value: int) -> None:
    Path("/proc/sys/net/ipv4", name).write_text(str(value))


def _mac(link: str) -> str:
    return json.loads(run(f"ip -json link show {link}"))[0]["address"]


def set_up_bridge(node: Node) -> tuple[int, str]:
    """Return the new round number and the gateway's MAC. Like upstream, keep existing rows as they are."""
    if BRIDGE not in vsctl("list-br").split():
        vsctl(f"-- --id=@new create Bridge name={BRIDGE} datapath_type=netdev -- add Open . bridges @new")
    number = int(vsctl(f"--if-exists get Bridge {BRIDGE} external_ids:roundNum").strip('"') or 0) + 1
    vsctl(f"set Bridge {BRIDGE} protocols=OpenFlow10,OpenFlow15 external_ids:roundNum={number}")
    existing = vsctl(f"list-ports {BRIDGE}").split()
    for name, kind, columns in (
        (
            TUNNEL,
            "tunnel",
            f"ofport_request={TUNNEL_PORT} type=geneve options:key=flow options:remote_ip=flow",
        ),
        (GATEWAY, "gateway", f"ofport_request={GATEWAY_PORT} type=internal mtu_request={MTU}"),
    ):
        if name not in existing:
            vsctl(
                f"add-port {BRIDGE} {name} external_ids:antrea-type={kind} -- set Interface {name} {columns}"
            )
    mac = _mac(GATEWAY)
    vsctl(f'set Interface {GATEWAY} mac="{mac}"')
    run(f"ip link set {GATEWAY} up")
    run(f"ip address replace {node.gateway}/{node.cidr.prefixlen} broadcast + dev {GATEWAY}")
    run(f"ethtool -K {GATEWAY} tx off")
    sysctl("ip_forward", 1)
    # Upstream's is a dummy link, which not every kernel has.
    run(f"ip link add {EGRESS} type bridge", check=False)
    # The userspace datapath takes a tunnel packet only with the MAC of the link that has its destination IP.
    run(f"ip link set {EGRESS} arp off address {_mac(TRANSPORT)}")
    return number, mac


def pods() -> list[Pod]:
    """Return the Pods in OVSDB, including those that another agent added."""
    ports, interfaces = (
        json.loads(vsctl(f"--format=json --columns=name,{column} list {table}"))["data"]
        for table, column in (("Port", "external_ids"), ("Interface", "ofport"))
    )
    ofports = {name: number for name, number in interfaces if isinstance(number, int)}
    found = [Pod(name, ofports.get(name, -1), dict(ids)) for name, (_, ids) in ports]
    return [pod for pod in found if pod.ids.get("antrea-type") == "container"]


def _fill_ipsets(nodes: Iterable[Node]) -> None:
    with IPSet() as ipset:
        ipset.create("ANTREA-POD-IP", "hash:net", exclusive=False)
        ipset.create("ANTREA-POD-IP6", "hash:net", socket.AF_INET6, exclusive=False)
        for node in nodes:
            ipset.add("ANTREA-POD-IP", str(node.cidr), etype="net", exclusive=False)


def set_routes(node: Node, peers: Sequence[Node]) -> None:
    with ThreadPoolExecutor() as threads:  # IPSet runs an event loop of its own
        threads.submit(_fill_ipsets, [node, *peers]).result()
    run(f"ip route replace {node.cidr} dev {GATEWAY} scope link src {node.gateway}")
    for peer in peers:
        run(f"ip route replace {peer.cidr} via {peer.gateway} dev {GATEWAY} onlink")


def mark_mac(mark: int) -> str:
    """Return the source MAC address that carries an Egress mark to the host."""
    return f"02:75:70:00:00:{mark:02x}"


def set_iptables(node: Node, marks: Mapping[str, int]) -> None:
    """Replace the content of upstream's chains. ``marks`` has the mark of each local Egress IP."""
    untracked = "-p udp --dport 6081 -m addrtype --{}-type LOCAL -j NOTRACK"
    local = f"-o {GATEWAY} -m addrtype --src-type LOCAL"
    rules = [
        ("raw", "PREROUTING", "do not track incoming encapsulation packets", untracked.format("dst")),
        ("raw", "OUTPUT", "do not track outgoing encapsulation packets", untracked.format("src")),
        ("mangle", "OUTPUT", "mark LOCAL output packets", f"{local} -j MARK --or-mark 0x80000000"),
        ("mangle", "OUTPUT", "carry the LOCAL mark to OVS", f"{local} -j TTL --ttl-set {LOCAL_TTL}"),
        ("filter", "FORWARD", "accept packets from local Pods", f"-i {GATEWAY} -j ACCEPT"),
        ("filter", "FORWARD", "accept packets to local Pods", f"-o {GATEWAY} -j ACCEPT"),
    ]
    for ip, mark in marks.items():
        restore = f"-i {GATEWAY} -m mac --mac-source {mark_mac(mark)} -j MARK --set-xmark {mark}/0xff"
        translate = f"! -o {GATEWAY} -m mark --mark {mark}/0xff -j SNAT --to-source {ip}"
        rules.append(("mangle", "PREROUTING", "restore the Egress mark", restore))
        rules.append(("nat", "POSTROUTING", "SNAT Pod to external packets", translate))
    external = f"-s {node.cidr} ! -o {GATEWAY} -m set ! --match-set ANTREA-POD-IP dst -j MASQUERADE"
    foreign = f"-m addrtype ! --src-type LOCAL --limit-iface-out {local} -j MASQUERADE --random-fully"
    rules.append(("nat", "POSTROUTING", "masquerade Pod to external packets", external))
    rules.append(("nat", "POSTROUTING", "masquerade LOCAL traffic", foreign))

    lines = []
    for table, chains in JUMPS.items():
        saved = run(f"iptables-save -t {table}")
        lines += [f"*{table}", *(f":ANTREA-{chain} - [0:0]" for chain in chains)]
        lines += [
            f'-A {chain} -m comment --comment "Antrea: jump to Antrea {word} rules" -j ANTREA-{chain}'
            for chain, word in chains.items()
            if f"-j ANTREA-{chain}" not in saved
        ]
        lines += [
            f'-A ANTREA-{chain} -m comment --comment "Antrea: {comment}" {rule}'
            for where, chain, comment, rule in rules
            if where == table
        ]
        lines.append("COMMIT\n")
    run("iptables-restore --wait --noflush", input="\n".join(lines))
