"""Reconcile the OVS ports that TrafficControls name."""

from __future__ import annotations

import functools
from collections.abc import Collection, Sequence
from contextlib import suppress

from pyroute2 import IPRoute

from agent.core.context import Agent
from agent.datapath.ovs import commands
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.ovs.ports import TRAFFIC_CONTROL, TYPE, UNFLOODED
from agent.datapath.ports import close_port
from agent.features.trafficcontrol.objects import PortSpec
from agent.host import veth
from agent.host.gateway import link_index
from agent.host.linkstates import link_states
from agent.host.offload import disable_checksum_offload
from agent.net.wellknown import TUNNEL_PORTS

MAX_PORTS = 128
_LINK_SCOPE = 253
_STACKED = ("vlan", "macvlan", "macvtap", "ipvlan")


class UnusablePort(Exception):
    """The message gives the reason and the remedy."""


class Ports:
    """``problems`` has the reason for each desired port that cannot be used."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._bridge = agent.switch.bridge
        self._links: dict[str, int] = {}  # the interface indexes of the configured devices
        self.problems: dict[PortSpec, str] = {}

    def ofports(self, names: Sequence[str]) -> list[int]:
        """Return the ports' numbers, or an empty list if any of them is not open."""
        found = [port.ofport for port in map(self._bridge.port, names) if port and port.ofport > 0]
        return found if len(found) == len(names) else []

    async def ensure(self, specs: Sequence[PortSpec]) -> None:
        """Create the ports. Earlier ones have precedence for a name, and within ``MAX_PORTS``."""
        problems, names = {}, set[str]()
        for spec in dict.fromkeys(specs):
            if spec.name in names:
                problems[spec] = "another kind of port already has that name; choose another name"
            elif len(names) >= MAX_PORTS:
                problems[spec] = f"TrafficControls may use at most {MAX_PORTS} ports; share or delete some"
            else:
                names.add(spec.name)
                try:
                    await self._ensure(spec)
                except TimeoutError:
                    raise  # the Node is busy, which must not take a working port out of use
                except (UnusablePort, DatabaseError, LookupError, OSError) as error:
                    problems[spec] = str(error).rstrip(".")
        self.problems = problems

    async def delete_others(self, specs: Collection[PortSpec]) -> None:
        """Delete the ports that are not in ``specs``. No flow may refer to them any more."""
        names = {spec.name for spec in specs}
        for port in list(self._bridge.ports()):
            if port.of_traffic_control and port.name not in names:
                await self._close(port.name)

    async def _close(self, name: str) -> None:
        self._links.pop(name, None)
        await close_port(self._bridge, name)

    async def _ensure(self, spec: PortSpec) -> None:
        port = self._bridge.port(spec.name)
        if port is not None and not port.of_traffic_control:
            if port.antrea_type or port.name == self._bridge.name:
                raise UnusablePort("Antrea uses it for another purpose; choose another name")
            await self._bridge.wait_ofport(spec.name)
            return  # the administrator has attached it, and manages it
        if port is not None and (port.type, port.options) != (spec.type, dict(spec.options)):
            await self._close(spec.name)
        if spec.remote is None:
            await self._ensure_link(spec)
        elif problem := self._tunnel_problem(spec):
            await self._close(spec.name)
            raise UnusablePort(problem)
        else:
            await self._attach(spec)

    async def _ensure_link(self, spec: PortSpec) -> None:
        host, name = self._agent.host, spec.name
        index, is_up = (await host.call(lambda: link_states([name]))).get(name, (0, False))
        port = self._bridge.port(name)
        if spec.type == "internal":
            if index and port is None:
                raise UnusablePort("a device of that name exists; use `device`, or choose another name")
            if not index and name in self._links and self._agent.switch.programmer.has_flows:
                await self._close(name)  # vswitchd does not recreate a deleted device
        elif port is None or not index or self._links.get(name, index) != index:
            await self._close(name)  # the userspace datapath would keep reading a deleted device
            if not index:
                raise UnusablePort("it does not exist; create it on the Node")
            await host.run(functools.partial(_require_unused, index))
        await self._attach(spec)
        if self._links.get(name) != index or not is_up:
            self._links[name] = await host.run(functools.partial(_configure, name, self._agent.node.mtu))
        elif spec.type == "internal" and self._agent.node.userspace_datapath:
            # The tap device outlives vswitchd, and OVS 3.5 turns its offload on at each start.
            await host.run(lambda _: disable_checksum_offload(name))

    async def _attach(self, spec: PortSpec) -> None:
        bridge = self._bridge
        if bridge.port(spec.name) is None or (spec.remote is None and spec.name not in self._links):
            columns: dict[str, object] = {"type": spec.type, "options": dict(spec.options)}
            if spec.type == "internal":
                columns["mtu_request"] = [self._agent.node.mtu]
            await bridge.database.transact(
                bridge.pin_ofports(),
                commands.ensure_port(bridge.name, spec.name, columns, {TYPE: TRAFFIC_CONTROL}, UNFLOODED),
            )
        await bridge.wait_ofport(spec.name)

    def _tunnel_problem(self, spec: PortSpec) -> str:
        agent, config = self._agent, self._agent.settings.config
        assert spec.remote is not None
        if agent.node.userspace_datapath:
            if agent.underlay is None:
                return (
                    "the userspace datapath has no tunnels in this traffic mode; use a Linux tunnel `device`"
                )
            if all(ip.version != spec.remote.version for ip in agent.node.transport_ips):
                return f"the Node has no IPv{spec.remote.version} address; choose another remoteIP"
        default_port = TUNNEL_PORTS.get(config.tunnel_type, 0)
        if not agent.node.tunnel_ofport or spec.udp_port != (
            default_port and (config.tunnel_port or default_port)
        ):
            return ""
        remedy = "choose another tunnel type or destinationPort"
        if agent.settings.encryption != "none":
            return f"Nodes drop unencrypted packets that look like their own tunnel's; {remedy}"
        for node in (agent.nodes.known or {}).values():
            others = agent.local_addresses.assigned if node.name == agent.node.name else ()
            if spec.remote in (*node.transport_ips, *node.node_ips, *others):
                return f"Node {node.name} would treat its packets as Pod traffic; {remedy}"
        return ""


def _require_unused(index: int, ipr: IPRoute) -> None:
    """Reject a device that the host uses, because attaching it to the bridge could disconnect the Node."""
    if [address for address in ipr.get_addr(index=index) if address["scope"] != _LINK_SCOPE]:
        raise UnusablePort("it has an IP address, so the Node uses it; name a dedicated device")
    for link in list(ipr.get_links()):
        is_member = link["index"] == index and link.get("master")
        is_parent = link.get("link") == index and link.get(("linkinfo", "kind")) in _STACKED
        if is_member or is_parent:
            raise UnusablePort("a bridge, bond or VLAN uses it; name a dedicated device")


def _configure(name: str, mtu: int, ipr: IPRoute) -> int:
    """Bring a device up and return its index. The host must not route the Pods' packets that it receives."""
    index = link_index(ipr, name)
    veth.keep_kernel_out(name)
    with suppress(OSError):  # not every driver can change it
        disable_checksum_offload(name)
    if ipr.get_links(index)[0].get("mtu") < mtu:
        ipr.link("set", index=index, mtu=mtu)
    ipr.link("set", index=index, state="up")
    return index
