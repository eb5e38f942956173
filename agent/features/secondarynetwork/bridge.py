"""Reconcile the secondary bridge: a learning switch with Pods on access ports and uplinks as trunks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import Any, NamedTuple

from pyroute2 import IPRoute

from agent.datapath.ovs import commands
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Command
from agent.datapath.ovs.ports import SECONDARY, TYPE
from agent.datapath.ports import close_port
from agent.features.secondarynetwork import uplinks
from agent.features.secondarynetwork.networks import NetworkError
from agent.features.secondarynetwork.store import Interface
from agent.host import veth
from agent.host.hostrules import UNDERLAY
from agent.host.hostwatch import HostSubscription
from agent.host.linkstates import LinkState, link_states
from agent.host.netlink import Netlink
from agent.host.nft import Table
from agent.net.wellknown import SECONDARY_BRIDGE_ALIAS

OWNED = SECONDARY  # the antrea-type of the bridges and ports that this module creates


class BridgeSpec(NamedTuple):
    name: str
    uplinks: Mapping[str, frozenset[int]]  # with their allowed VLANs; empty allows all
    multicast_snooping: bool = False

    def uplinks_for(self, vlan: int | None) -> list[str]:
        return [name for name, vlans in self.uplinks.items() if not vlans or vlan in vlans]


class _Port(NamedTuple):
    external_ids: dict[str, str]
    columns: dict[str, Any]


class SecondaryBridge:
    """Calls of ``apply`` must not overlap. ``interfaces`` is read again by each."""

    def __init__(self, primary: OVSBridge, host: Netlink, interfaces: Iterable[Interface]) -> None:
        self._primary, self._host, self._interfaces = primary, host, interfaces
        self._database = primary.database
        self._table = Table("netdev antrea-secondary")
        self.subscription = HostSubscription(tables=(self._table,))
        self.on_lost: Callable[[str], None] = lambda _: None  # gets each container that has lost a veth pair
        self._ports: Collection[str] = ()  # as last applied

    def lacks_port(self) -> bool:
        """Return whether a port, or the whole bridge, has been removed since the last ``apply``."""
        return any(self._database.find("Port", name) is None for name in self._ports)

    async def apply(self, spec: BridgeSpec | None) -> dict[str, str]:
        """Realize the bridge, or remove it. Return an error message for each unusable uplink.

        Raises NetworkError, DatabaseError, NftError, OSError and TimeoutError.
        """
        self._ports = ()
        if spec is None:
            await self._table.remove()
            await self._remove_stale("", {})
            return {}
        await self._check_name(spec.name)
        usable, problems = await self._prepare_uplinks(spec)
        ports = {
            uplink.port: _Port(
                {TYPE: OWNED, "ifindex": str(uplink.ifindex)}, {"trunks": sorted(spec.uplinks[uplink.name])}
            )
            for uplink in usable
        }
        pods = [each for each in self._interfaces if each.vlan is not None]
        for each in pods:
            ids = {TYPE: OWNED, "pod-namespace": each.namespace, "pod-name": each.pod, "if-dev": each.ifname}
            ports[each.port] = _Port(ids, {"tag": [each.vlan]})  # also for 0: without a tag it is a trunk
        links = await self._set_up([*ports, *(uplink.name for uplink in usable)])
        self.subscription.links = frozenset(link.ifindex for link in links.values())
        for each in pods:
            if each.ready and each.port not in links:
                self.on_lost(each.container_id)
        await self._remove_stale(spec.name, ports)
        await self._table.replace(
            uplinks.chains(usable, {each.mac for each in pods}, self._primary.userspace)
        )
        await self._database.transact(*self._commands(spec, ports))
        self._ports = ports.keys()
        await self._mark_device(spec.name)
        return problems

    async def _set_up(self, names: Collection[str]) -> dict[str, LinkState]:
        """Set these devices up, and return those that exist."""
        links = await self._host.call(partial(link_states, names))
        for name, link in links.items():
            if not link.is_up:
                await self._host.run(partial(veth.set_state, host_name=name, state="up"))
        return links

    async def _mark_device(self, name: str) -> None:
        """Mark the bridge's own link for clean_node. On the userspace datapath, it outlives OVS."""
        bridge = OVSBridge(self._database, name)
        await self._database.wait_for(
            f"the bridge {name}", lambda: bridge.datapath_id, self._database.timeout
        )

        def mark(ipr: IPRoute) -> None:
            for index in ipr.link_lookup(ifname=name):
                ipr.link("set", index=index, ifalias=SECONDARY_BRIDGE_ALIAS)

        if (row := self._database.find("Bridge", name)) and row["external_ids"].get(TYPE) == OWNED:
            await self._host.run(mark)

    def _commands(self, spec: BridgeSpec, ports: Mapping[str, _Port]) -> Iterable[Command]:
        # Only a bridge that the agent creates is marked, so an administrator's bridge is never deleted.
        initial = {"datapath_type": self._primary.datapath_type, "external_ids": {TYPE: OWNED}}
        yield commands.ensure_bridge(spec.name, {"mcast_snooping_enable": spec.multicast_snooping}, initial)
        for name, port in ports.items():
            yield commands.ensure_port(spec.name, name, {"type": ""}, port.external_ids, port.columns)

    async def _check_name(self, name: str) -> None:
        if name in (self._primary.name, UNDERLAY) or (
            self._database.find("Bridge", name) is None
            and await self._host.run(lambda ipr: _is_foreign_link(ipr, name))
        ):
            raise NetworkError(f"the name {name} is already in use on this Node: choose another bridgeName")

    async def _prepare_uplinks(self, spec: BridgeSpec) -> tuple[list[uplinks.Uplink], dict[str, str]]:
        usable, problems = [], {}
        for name in spec.uplinks:
            row = self._database.find("Port", name)
            if row and row["external_ids"].get(TYPE) != OWNED:
                if OVSBridge(self._database, spec.name).port(name) is None:
                    problems[name] = f"interface {name} is a port of another OVS bridge"
                continue
            try:
                usable.append(
                    await self._host.run(
                        partial(uplinks.prepare, name=name, userspace=self._primary.userspace)
                    )
                )
            except uplinks.UplinkError as error:
                problems[name] = str(error)
        return usable, problems

    async def _remove_stale(self, name: str, ports: Mapping[str, _Port]) -> None:
        for row in list(self._database.rows("Bridge")):
            if row["name"] == self._primary.name:
                continue
            bridge = OVSBridge(self._database, row["name"])
            for port in [port for port in bridge.ports() if port.antrea_type == OWNED]:
                if port.name not in ports:
                    await self._host.run(partial(uplinks.release, port=port.name))
                    await bridge.delete_port(port.name)
                elif bridge.name != name or port.external_ids != ports[port.name].external_ids:
                    await close_port(bridge, port.name)
            if bridge.name != name and row["external_ids"].get(TYPE) == OWNED:
                await self._database.transact(commands.delete_bridge(bridge.name, {TYPE: OWNED}))


def _is_foreign_link(ipr: IPRoute, name: str) -> bool:
    """Return whether a link has this name. OVS's own can outlive their bridge's row."""
    links = (ipr.get_links(index)[0] for index in ipr.link_lookup(ifname=name))
    return any(link.get(("linkinfo", "kind")) not in ("tun", "openvswitch") for link in links)
