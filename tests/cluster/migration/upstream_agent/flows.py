"""Compute all flows and groups of br-int, with a recording of upstream's flows as the template."""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Address, collapse_addresses, ip_address, ip_network, summarize_address_range
from itertools import product
from pathlib import Path

from . import host
from .api import API, Object
from .host import Node, Pod

RECORDED = Path(__file__).parents[1] / "recorded.flows"
# A recorded flow belongs to the first owner whose pattern it contains.
OWNERS = {
    "unused": r"controller\(|conjunction|group:|:43443|cli-0|10\.77\.1\.4|de:8d:b7",
    "pod": r"web-0|10\.77\.1\.3|d2:01:93",
    "peer": r"10\.77\.2\.|192\.0\.2\.2",
    "service": r"10\.96\.0\.1",
    "node": "",
}
TO_GATEWAY = "set_field:0x20/0xf0->reg0,goto_table:L2ForwardingCalc"


def _substituted(text: str, values: Mapping[str, object]) -> str:
    return re.sub("|".join(map(re.escape, values)), lambda found: str(values[found[0]]), text)


class Pipeline:
    def __init__(self, api: API, node: Node, round_number: int, gateway_mac: str) -> None:
        self._api, self._mac, self._round = api, gateway_mac, round_number
        self._templates: dict[str, list[str]] = {owner: [] for owner in OWNERS}
        self._tables: dict[str, int] = {}
        for line in RECORDED.read_text().splitlines():
            self._tables.setdefault(re.findall(r"table=(\w+)", line)[0], len(self._tables))
            owner = next(name for name, pattern in OWNERS.items() if re.search(pattern, line))
            self._templates[owner].append(line)
        self._values = {
            "cookie=0x2": f"cookie={round_number:#x}",
            "192.0.2.1": node.ip,
            "10.77.1.0/24": node.cidr,
            "10.77.1.1": node.gateway,
            "82:75:0d:08:31:00": gateway_mac,
            '"antrea-gw0"': host.GATEWAY_PORT,
            '"antrea-tun0"': host.TUNNEL_PORT,
            "pkt_mark=0x80000000/0x80000000": f"in_port={host.GATEWAY_PORT},nw_ttl={host.LOCAL_TTL}",
        }
        self._policies: dict[str, list[str]] = {}
        # A Service port keeps its group ID, because the datapath's cached flows still use it after a commit.
        self._group_ids: dict[tuple[str, str, int], int] = {}

    def bundle(
        self,
        peers: Sequence[Node],
        pods: Sequence[Pod],
        egresses: Mapping[str, str],
        marks: Mapping[str, int],
    ) -> str:
        """Return the input for `ovs-ofctl bundle` that replaces everything.

        ``egresses`` has the IP of each Egress by name, and ``marks`` the mark of each local Egress IP.
        """
        pods = [pod for pod in pods if pod.ofport > 0]
        lines = ["flow delete", "group delete", *self._recorded("node", {})]
        for peer in peers:
            values = {"10.77.2.0/24": peer.cidr, "10.77.2.1": peer.gateway, "192.0.2.2": peer.ip}
            lines += self._recorded("peer", values)
        for pod in pods:
            values = {'"web-0-6156c2"': pod.ofport, "0x1->reg1": f"{pod.ofport}->reg1", "10.77.1.3": pod.ip}
            lines += self._recorded("pod", values | {"d2:01:93:35:44:9c": pod.ids["attached-mac"]})
        lines += [*self._services(pods), *self._all_policies(pods), *self._egress(pods, egresses, marks)]
        table = r"(table[=:]|resubmit\(,)([A-Z]\w+)"
        return re.sub(table, lambda found: f"{found[1]}{self._tables[found[2]]}", "\n".join(lines))

    def _recorded(self, owner: str, values: Mapping[str, object]) -> list[str]:
        return [
            f"flow add{_substituted(line, {**self._values, **values})}" for line in self._templates[owner]
        ]

    def _flow(self, category: int, table: str, priority: int, match: str, actions: str) -> str:
        cookie = self._round << 48 | category << 40
        return f"flow add cookie={cookie:#x},table={table},priority={priority},{match} actions={actions}"

    def _services(self, pods: Sequence[Pod]) -> Iterator[str]:
        """Balance ClusterIPs. NodePorts, and Services without endpoints, are left to kube-proxy."""
        yield self._flow(  # a UDP request that follows the first one before any reply
            3, "ConntrackState", 190, "ct_state=+new+trk,ct_mark=0x10/0x10,ip",
            "set_field:0x200/0x200->reg0,goto_table:AntreaPolicyEgressRule",
        )  # fmt: skip
        for service in self._api.items("services"):
            if "." not in (cluster_ip := service["spec"].get("clusterIP", "")):
                continue
            yield from self._recorded("service", {"10.96.0.1": cluster_ip})
            endpoints = self._api.endpoints(service["metadata"]["namespace"], service["metadata"]["name"])
            for port in service["spec"]["ports"]:
                protocol, buckets = port["protocol"].lower(), ""
                for ip, target in endpoints:
                    if target.get("name", "") != port.get("name", ""):
                        continue
                    address, number = int(ip_address(ip)), target["port"]
                    buckets += f",bucket=actions=set_field:{address}->reg3,set_field:{number}/0xffff->reg4"
                    buckets += ",resubmit(,EndpointDNAT)"
                    yield self._flow(
                        3, "EndpointDNAT", 200, f"{protocol},reg3={address},reg4={0x20000 | number}/0x7ffff",
                        f"ct(commit,table=AntreaPolicyEgressRule,zone=65520,nat(dst={ip}:{number}),"
                        "exec(set_field:0x10/0x10->ct_mark))",
                    )  # fmt: skip
                if buckets:
                    key = cluster_ip, protocol, port["port"]
                    group = self._group_ids.setdefault(key, len(self._group_ids) + 1)
                    yield f"group add group_id={group},type=select{buckets}"
                    yield self._flow(
                        3, "ServiceLB", 200,
                        f"{protocol},reg4=0x10000/0x70000,nw_dst={cluster_ip},tp_dst={port['port']}",
                        f"set_field:0x200/0x200->reg0,set_field:0x20000/0x70000->reg4,group:{group}",
                    )  # fmt: skip
        for pod in pods:  # a Pod that reaches itself through a Service
            yield self._flow(
                3, "SNATMark", 190, f"ct_state=+new+trk,ip,nw_src={pod.ip},nw_dst={pod.ip}",
                "ct(commit,table=SNAT,zone=65520,"
                "exec(set_field:0x60/0x60->ct_mark,move:NXM_NX_REG0[0..3]->NXM_NX_CT_MARK[0..3]))",
            )  # fmt: skip

    def _all_policies(self, pods: Sequence[Pod]) -> Iterator[str]:
        before, self._policies = self._policies, {}
        for name, policy in self._api.caches["networkpolicies"].items():
            if policy["sourceRef"]["type"] == "K8sNetworkPolicy":
                try:
                    self._policies[name] = list(self._policy(policy, pods))
                except KeyError:  # a group has not arrived yet
                    self._policies[name] = before.get(name, [])
                yield from self._policies[name]

    def _policy(self, policy: Object, pods: Sequence[Pod]) -> Iterator[str]:
        """Yield a flow for each Pod, peer and port. Upstream's conjunctions only save flows."""
        caches = self._api.caches
        applied = [caches["appliedtogroups"][name] for name in policy.get("appliedToGroups") or ()]
        for rule, group, pod in product(policy.get("rules") or (), applied, pods):
            if not pod.is_in(group):
                continue
            ingress = rule["direction"] == "In"
            stage, own, field, peer = (
                ("Ingress", f"reg1={pod.ofport}", "nw_src", rule.get("from") or {})
                if ingress
                else ("Egress", f"nw_src={pod.ip}", "nw_dst", rule.get("to") or {})
            )
            yield self._flow(2, f"{stage}DefaultRule", 200, f"ip,{own}", "drop")
            (itself, *_) = [m for m in group["groupMembers"] if pod.is_in({"groupMembers": [m]})]
            peers = [(cidr, {}) for block in peer.get("ipBlocks") or () for cidr in _cidrs(block)]
            for name in peer.get("addressGroups") or ():
                for member in caches["addressgroups"][name].get("groupMembers") or ():
                    peers += [(ip, member) for ip in map(_ip, member.get("ips") or ()) if "." in ip]
            for (address, member), service in product(peers, rule.get("services") or [None]):
                for ports in _ports(service, itself if ingress else member):
                    match = f"{ports},{own},{field}={address}"
                    yield self._flow(2, f"{stage}Rule", 190, match, f"goto_table:{stage}Metric")

    def _egress(
        self, pods: Sequence[Pod], egresses: Mapping[str, str], marks: Mapping[str, int]
    ) -> Iterator[str]:
        def leave(ip: str) -> str:
            if ip in marks:
                return f"set_field:{host.mark_mac(marks[ip])}->eth_src,{TO_GATEWAY}"
            return (
                f"set_field:{self._mac}->eth_src,set_field:aa:bb:cc:dd:ee:ff->eth_dst,set_field:{ip}->tun_dst,"
                "set_field:0x10/0xf0->reg0,set_field:0x80000/0x80000->reg0,goto_table:L2ForwardingCalc"
            )

        for ip in marks:
            yield self._flow(4, "EgressMark", 200, f"ct_state=+trk,ip,tun_dst={ip}", leave(ip))
        groups = self._api.caches["egressgroups"]
        for pod in pods:
            if ips := [ip for name, ip in egresses.items() if pod.is_in(groups.get(name, {}))]:
                yield self._flow(4, "EgressMark", 200, f"ip,in_port={pod.ofport}", leave(ips[0]))


def _ip(encoded: str) -> str:
    packed = b64decode(encoded)
    return str(ip_address(packed.removeprefix(bytes(10) + b"\xff\xff")))


def _cidrs(block: Object) -> list[str]:
    """Return the IPv4 networks of an ipBlock, without its exceptions."""
    whole, *holes = (
        ip_network((_ip(each["ip"]), each.get("prefixLength", 0)), strict=False)
        for each in (block["cidr"], *(block.get("except") or ()))
    )
    parts = [whole] if whole.version == 4 else []
    for hole in collapse_addresses(holes):
        parts = [
            p for part in parts for p in (part.address_exclude(hole) if hole.subnet_of(part) else [part])
        ]
    return [str(part) for part in parts]


def _ports(service: Object | None, server: Object) -> list[str]:
    """Return the matches for a rule's port. ``server`` is the group member that resolves a named port."""
    if service is None:
        return ["ip"]
    protocol, port = service.get("protocol") or "TCP", service.get("port")
    if port is None:
        return [protocol.lower()]
    if isinstance(port, str):
        named = [p for p in server.get("ports") or () if (p.get("name"), p["protocol"]) == (port, protocol)]
        return [f"{protocol.lower()},tp_dst={each['port']}" for each in named]
    # A range of ports splits into masks as a range of addresses does.
    blocks = summarize_address_range(IPv4Address(port), IPv4Address(service.get("endPort") or port))
    return [f"{protocol.lower()},tp_dst={int(b[0])}/{int(b.netmask) & 0xFFFF}" for b in blocks]
