"""Place Egress IPs among the live Nodes, with HashiCorp's memberlist, and assign the local ones."""

from __future__ import annotations

import asyncio
import json
import logging
import socket
import struct
import time
from base64 import b64decode
from collections.abc import Callable, Iterable, Mapping

from agent.features.egress.ring import Ring

from . import host
from .api import API, CRD, Object
from .host import Node, run

MEMBER = "/opt/stand-in/bin/member"  # from tests/kubernetes/go/member
REJOIN_SECONDS = 60
ASSIGNED = {
    "type": "IPAssigned",
    "status": "True",
    "reason": "Assigned",
    "message": "EgressIP is successfully assigned to EgressNode",
}


class Gossip:
    def __init__(self, changed: Callable[[], None]) -> None:
        self.alive: set[str] = set()
        self._changed = changed
        self._replies: asyncio.Queue[Object] = asyncio.Queue()

    async def start(self, node: Node, secret: Object) -> None:
        key = b64decode(b64decode(secret["data"]["keys"]).split()[0])
        self._process = await asyncio.create_subprocess_exec(
            MEMBER, f"-name={node.name}", f"-address={node.ip}", f"-key={key.hex()}",
            stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
        )  # fmt: skip

    async def read(self) -> None:
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            logging.info("Memberlist: %s", line.decode().strip())
            match json.loads(line):
                case {"joined": name}:
                    self.alive.add(name)
                case {"left": name}:
                    self.alive.discard(name)
                case ({"reached": _} | {"gone": _}) as reply:
                    self._replies.put_nowait(reply)
            self._changed()
        raise RuntimeError("the memberlist process has exited")

    async def join(self, peers: Iterable[Node]) -> None:
        for peer in peers:
            if peer.name not in self.alive:
                await self._command(f"join {peer.ip}")

    async def leave(self) -> None:
        await self._command("leave")

    async def _command(self, line: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(f"{line}\n".encode())
        await self._replies.get()


class Egresses:
    """``ips`` has the IP of each Egress that has a Node, and ``marks`` the mark of each local IP."""

    def __init__(self, api: API, node: Node, gossip: Gossip) -> None:
        self._api, self._node, self._gossip = api, node, gossip
        self.ips: dict[str, str] = {}
        self.marks: dict[str, int] = {}
        # Like upstream, adopt the addresses on the link once, without renewing their lifetimes.
        links = json.loads(run(f"ip -json -4 address show dev {host.EGRESS}"))
        self._assigned = {address["local"] for link in links for address in link["addr_info"]}
        self._announced: set[str] = set()
        host.set_iptables(node, self.marks)

    def reconcile(self) -> None:
        self.ips, local = {}, set()
        for name, egress in sorted(self._api.caches["egresses"].items()):
            ip, pool = egress["spec"].get("egressIP"), egress["spec"].get("externalIPPool")
            owner = self._owner(ip, pool) if ip and pool else None
            if ip and (owner or not pool):
                self.ips[name] = ip
            if owner == self._node.name or ip == self._node.ip:
                local.add(ip)
        if local != self.marks.keys():
            # Upstream counts from 1. The last byte, which is unique on the Nodes' network, gives the same
            # rules after a restart, so that tests can compare them.
            marks = {ip: socket.inet_aton(ip)[-1] for ip in sorted(local)}
            host.set_iptables(self._node, marks)
            self.marks = marks
        local.discard(self._node.ip)
        for ip in self._assigned - local:
            run(f"ip address delete {ip}/32 dev {host.EGRESS}", check=False)
        for ip in local - self._assigned:
            run(f"ip address replace {ip}/32 dev {host.EGRESS}")
        for ip in local - self._announced:
            _announce(ip)
        self._assigned = self._announced = local

    def _owner(self, ip: str, pool_name: str) -> str | None:
        if (pool := self._api.caches["pools"].get(pool_name)) is None:
            return None
        eligible = [
            name
            for name, node in self._api.caches["nodes"].items()
            if name in self._gossip.alive
            and _matches(pool["spec"]["nodeSelector"], node["metadata"]["labels"])
        ]
        return Ring.of(eligible).owner(ip)

    async def report(self) -> None:
        """Write the status of each Egress with a local IP, if it differs."""
        for egress in self._api.items("egresses"):
            name, status = egress["metadata"]["name"], egress.get("status", {})
            if (ip := self.ips.get(name)) not in self.marks:
                continue
            conditions = status.get("conditions", [])
            own = [ASSIGNED] if egress["spec"].get("externalIPPool") else []
            current = [{key: c.get(key) for key in ASSIGNED} for c in conditions if c["type"] == "IPAssigned"]
            if (status.get("egressNode"), status.get("egressIP"), current) != (self._node.name, ip, own):
                if own and status.get("egressNode") != self._node.name:
                    _announce(ip)  # neighbors may have the other Node's MAC
                conditions = [
                    *(condition | {"lastTransitionTime": now()} for condition in own),
                    *(condition for condition in conditions if condition["type"] != "IPAssigned"),
                ]
                status = {"egressNode": self._node.name, "egressIP": ip, "conditions": conditions}
                await self._api.update(f"{CRD}/egresses/{name}/status", egress | {"status": status})


def now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def _matches(selector: Object, labels: Mapping[str, str]) -> bool:
    def holds(term: Object) -> bool:
        found = labels.get(term["key"]) in term["values"] if term.get("values") else term["key"] in labels
        return found == (term["operator"] in ("In", "Exists"))

    equal = selector.get("matchLabels", {}).items() <= labels.items()
    return equal and all(map(holds, selector.get("matchExpressions", ())))


def _announce(ip: str) -> None:
    """Send one gratuitous ARP request."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as link:
        link.bind((host.TRANSPORT, 0))
        mac, address = link.getsockname()[4], socket.inet_aton(ip)
        request = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1) + mac + address + bytes(6) + address
        link.sendto(request, (host.TRANSPORT, 0x0806, 0, 0, b"\xff" * 6))
