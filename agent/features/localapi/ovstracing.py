"""``/ovstracing``: run ofproto/trace for a packet given by its source and destination.

The input port is the local Pod's, the tunnel for a remote Pod, or else the gateway. Behavior and messages are
those of Antrea v2.7.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from agent.core.api.handlers import HandlerError, Query
from agent.datapath.pipeline import unixctl
from agent.datapath.pipeline.registers import VIRTUAL_MAC
from agent.features.localapi.tracedpeers import Peer, PeerFinder
from agent.net.model import NodeConfig
from runtime import log

logger = log.get(__name__)

TTL = 64
_TOKEN = r"[a-zA-Z0-9._-]+"
_FLOW = re.compile(rf"({_TOKEN}(={_TOKEN})?,\s*)*{_TOKEN}(={_TOKEN})?")
# Protocol keywords and their IPv6 equivalents.
IPV6_WORDS = {"ip": "ipv6", "icmp": "icmp6", "tcp": "tcp6", "udp": "udp6", "sctp": "sctp6"}
OTHER = ("arp", "rarp", "dl_type")

Fields = dict[str, str]  # of a flow; the value is empty where the name says all


class OVSTracing:
    def __init__(self, bridge: str, run_dir: Path, node: NodeConfig, peers: PeerFinder) -> None:
        self._bridge = bridge
        self._run_dir = run_dir  # of Open vSwitch
        self.node = node
        self.peers = peers

    async def answer(self, query: Query) -> Any:
        """Trace the packet that ``query`` describes and return OVS's output. Raises HandlerError."""
        flow = await self.flow(query)
        control = unixctl.socket_of_vswitchd(self._run_dir)
        try:
            if control is None:
                raise unixctl.UnixctlError(f"no vswitchd runs in {self._run_dir}")
            return {"result": await unixctl.call(control, "ofproto/trace", self._bridge, flow)}
        except unixctl.Refusal as error:
            raise HandlerError(400, f"Open vSwitch does not take the flow {flow}: {error.reason}") from error
        except unixctl.UnixctlError as error:
            logger.error("A packet cannot be traced: %s", error)
            raise HandlerError(500, "OVS flow tracing failed") from error

    async def flow(self, query: Query) -> str:
        """Convert the query into a packet description in ovs-fields(7) syntax."""
        text = query.get("flow", "").strip()
        if text and not _FLOW.fullmatch(text):
            raise HandlerError(400, "invalid flow format")
        fields: Fields = dict(part.strip().partition("=")[::2] for part in text.split(",")) if text else {}
        if "in_port" in fields:
            raise HandlerError(400, "duplicated 'in_port' in flow")
        source = await self.peers.find(query["source"]) if query.get("source") else None
        destination = (
            await self.peers.find(query["destination"], services=True) if query.get("destination") else None
        )
        entry = self._entry(query.get("port", ""), source)
        ethernet = {"in_port": str(entry.ofport), **self._macs(entry, source, destination)}
        if self.node.multicluster and entry.ofport == self.node.tunnel_ofport:
            ethernet["tun_src"] = str(self.node.transport_ips[0])  # unknown senders are dropped
        if other := next((word for word in OTHER if word in fields), ""):
            if source or destination:
                raise HandlerError(400, f"a flow with '{other}' has neither source nor destination")
            return _text({**ethernet, **fields})
        version = self._version(query.get("addressFamily", ""), fields, source, destination)
        addresses: Fields = {}
        for peer, side in ((source, "src"), (destination, "dst")):
            if peer is None:
                continue
            if given := next((name for name in (f"nw_{side}", f"ipv6_{side}") if name in fields), ""):
                raise HandlerError(400, f"duplicated '{given}' in flow")
            if ip := peer.ip(version):
                addresses[f"{'ipv6' if version == 6 else 'nw'}_{side}"] = str(ip)
        if version == 6:
            fields = {IPV6_WORDS.get(name, name): value for name, value in fields.items()}
        if not fields.keys() & {*IPV6_WORDS, *IPV6_WORDS.values()}:
            fields = {"ipv6" if version == 6 else "ip": "", **fields}
        fields.setdefault("nw_ttl", str(TTL))  # Open vSwitch wants the kind of the packet before its fields
        return _text({**ethernet, **fields, **addresses})

    def _entry(self, port: str, source: Peer | None) -> Peer:
        """Determine the OVS port at which the traced packet enters the bridge."""
        if port:
            found = self.peers.on_this_node(port)
            if found is None:
                raise HandlerError(404, "input port not found")
            return found
        if source is not None and source.ofport:
            return source
        if (
            source is not None
            and source.remote_pod
            and self.node.tunnel_ofport
            and self.node.traffic_mode.tunnels
        ):
            return Peer("the tunnel", ofport=self.node.tunnel_ofport, mac=VIRTUAL_MAC)
        return self.peers.gateway

    def _macs(self, entry: Peer, source: Peer | None, destination: Peer | None) -> Fields:
        if entry.ofport == self.node.tunnel_ofport:
            return {"dl_src": VIRTUAL_MAC, "dl_dst": VIRTUAL_MAC}
        sender = source.mac if source is not None and source.mac else entry.mac
        target = destination.mac if destination is not None and destination.mac else self.node.gateway_mac
        return {"dl_src": sender, "dl_dst": target}

    def _version(self, family: str, fields: Fields, source: Peer | None, destination: Peer | None) -> int:
        """Choose the IP version from, in order: the request, the flow, a single-stack peer, the Node."""
        if family:
            if family not in ("4", "6"):
                raise HandlerError(400, f"invalid address family {family!r}: it must be 4 or 6")
            return int(family)
        if fields.keys() & set(IPV6_WORDS.values()):
            return 6
        for peer in (source, destination):
            versions = {ip.version for ip in peer.ips} if peer is not None else set()
            if len(versions) == 1:
                return versions.pop()
        return 4 if self.node.ipv4 else 6


def _text(fields: Fields) -> str:
    """Format fields in ovs-fields(7) syntax."""
    return ",".join(f"{name}={value}" if value else name for name, value in fields.items())
