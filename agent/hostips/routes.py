"""EgressRoutes: what leaves with an address of another subnet than the node's takes that subnet's gateway.

    rule: mark of an address ─▶ table 101…120, one for each subnet ─▶ the subnet itself, and its gateway

These tables are Antrea's, as upstream has it: what is in them and not wanted goes. Which subnet has which
table follows from what is in the kernel, so a restart with nothing changed changes nothing.
"""

from __future__ import annotations

import ipaddress
import os
import socket
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.egress.model import LocalIP, Subnet
from agent.hostips.devices import transport_of
from agent.hostips.dump import TableRoute, read_addresses, read_table
from agent.hostips.egress_vlans import link_of
from agent.model import NodeConfig
from agent.nodes.gateway import FAMILY
from agent.nodes.hostwatch import Concern
from agent.nodes.netlink import Netlink
from runtime import log

logger = log.get(__name__)

TABLES = range(101, 121)
_SCOPE_LINK = 253
_TO_TABLE = 1  # FR_ACT_TO_TBL
# How a rule may tell packets apart: as the agent's do, and as others may.
_OURS = ("fwmark", "fwmask", "iifname")
_MATCHES = (*_OURS, "oifname", "src", "dst", "ip_proto", "uid_range")

RuleMatch = Callable[[int], Mapping[str, Any]]
"""What tells the packets of a mark, as arguments of pyroute2's ``rule``."""


class Rule(msgspec.Struct, frozen=True):
    version: int
    table: int
    match: frozenset[tuple[str, Any]]


class EgressRoutes:
    def __init__(
        self, netlink: Netlink, node: NodeConfig, rule_match: RuleMatch, concern: Concern | None = None
    ) -> None:
        """``concern`` is told the links that matter: with them routes vanish in silence, and with antrea-gw0
        the rules that let marks cross."""
        self._netlink = netlink
        self._node = node
        self._rule_match = rule_match
        self._problems: list[str] = []
        self._concern = concern or Concern()

    async def apply(self, ips: Collection[LocalIP]) -> None:
        """Rules and routes for exactly those that have a subnet; call it after ``HostAddresses.apply``, which
        makes the links. What the kernel refuses for one subnet is logged, costs the others nothing, and is
        tried again by the next call. Raises OSError or TimeoutError where the kernel does not answer."""
        marks: dict[Subnet, list[int]] = {}
        for one in ips:
            if one.subnet is not None:
                marks.setdefault(one.subnet, []).append(one.mark)
        problems = await self._netlink.run(lambda ipr: self._reconcile(ipr, marks))
        for problem in problems:
            if problem not in self._problems:
                logger.error("%s", problem)
        self._problems = problems

    def _reconcile(self, ipr: IPRoute, marks: Mapping[Subnet, Collection[int]]) -> list[str]:
        problems: list[str] = []
        devices = {}
        transport = transport_of(ipr, self._node, read_addresses())
        for subnet in marks:
            try:
                if subnet.vlan:
                    devices[subnet] = socket.if_nametoindex(link_of(subnet))
                else:
                    devices[subnet] = transport[subnet.gateway.version].index
            except (OSError, KeyError):
                problems.append(f"{_named(subnet)} has no routes: its network device is not there.")
        with suppress(OSError):
            gateway = socket.if_nametoindex(self._node.gateway_name)
            self._concern.links = frozenset((gateway, *devices.values()))
        wanted = {subnet: routes_of(subnet, device) for subnet, device in devices.items()}
        present = {
            (version, table): routes
            for version in FAMILY
            for table in TABLES
            if (routes := read_table(version, table))
        }
        tables = assign_tables(wanted, present)
        for subnet in wanted.keys() - tables.keys():
            problems.append(
                f"{_named(subnet)} has no routes: the addresses of this node are of more than {len(TABLES)} "
                "subnets. Let fewer ExternalIPPools with subnetInfo select it."
            )
        rules = {
            Rule(subnet.gateway.version, table, frozenset(self._rule_match(mark).items()))
            for subnet, table in tables.items()
            for mark in marks[subnet]
        }
        # Rules lead to complete tables only: these are filled before, and emptied afterwards.
        for subnet, table in tables.items():
            there = present.pop((subnet.gateway.version, table), set())
            _change_routes(ipr, table, there - wanted[subnet], "del", problems)
            _change_routes(ipr, table, wanted[subnet] - there, "add", problems)
        known = _read_rules(ipr)
        for rule in rules.difference(rule for rule, _ in known):
            _change_rule(ipr, rule, "add", problems)
        for rule, priority in known:
            if rule not in rules:
                _change_rule(ipr, rule, "del", problems, priority)
        for (_, table), left in present.items():
            _change_routes(ipr, table, left, "del", problems)
        return problems


def routes_of(subnet: Subnet, device: int) -> frozenset[TableRoute]:
    own = ipaddress.ip_network((subnet.gateway, subnet.prefix_length), strict=False)
    everything = ipaddress.ip_network("0.0.0.0/0" if own.version == 4 else "::/0")
    return frozenset((TableRoute(own, None, device), TableRoute(everything, subnet.gateway, device)))


def assign_tables(
    wanted: Mapping[Subnet, frozenset[TableRoute]], present: Mapping[tuple[int, int], Collection[TableRoute]]
) -> dict[Subnet, int]:
    """A table for each subnet, as long as there are tables: the one that has its routes, else an empty one,
    else one whose routes nobody wants. ``present`` are the routes by IP version and table."""
    tables = {}
    free = list(TABLES)
    for subnet, routes in wanted.items():
        for table in free:
            if routes <= set(present.get((subnet.gateway.version, table), ())):
                tables[subnet] = table
                free.remove(table)
                break
    used = {table for _, table in present}
    free.sort(key=lambda table: (table in used, table))
    for subnet, table in zip([subnet for subnet in wanted if subnet not in tables], free, strict=False):
        tables[subnet] = table
    return tables


def _read_rules(ipr: IPRoute) -> list[tuple[Rule, int]]:
    """Those that lead to the tables, with their priorities, which the kernel chooses: each new rule comes
    before all others."""
    return [
        (Rule(version, message.get("table"), _match(message)), message.get("priority") or 0)
        for version, family in FAMILY.items()
        for message in ipr.get_rules(family=family)
        if message.get("table") in TABLES and message["action"] == _TO_TABLE
    ]


def _match(message: Any) -> frozenset[tuple[str, Any]]:
    return frozenset((name, message.get(name)) for name in _MATCHES if message.get(name) is not None)


def _change_rule(
    ipr: IPRoute, rule: Rule, command: str, problems: list[str], priority: int | None = None
) -> None:
    match = {name: value for name, value in sorted(rule.match) if name in _OURS}
    more = {} if priority is None else {"priority": priority}
    try:
        ipr.rule(command, family=FAMILY[rule.version], table=rule.table, **match, **more)
    except NetlinkError as error:
        problems.append(
            f"The rule for {match} and table {rule.table} cannot be {_DONE[command]}: "
            f"{os.strerror(error.code)}."
        )


def _change_routes(
    ipr: IPRoute, table: int, routes: Iterable[TableRoute], command: str, problems: list[str]
) -> None:
    # The subnet itself comes first: through it the kernel finds the gateway.
    for route in sorted(routes, key=lambda route: route.via is not None, reverse=command == "del"):
        arguments: dict[str, Any] = {"oif": route.device, "dst": str(route.destination), "table": table}
        if route.via is not None:
            arguments["gateway"] = str(route.via)
        elif route.destination.version == 4:
            arguments["scope"] = _SCOPE_LINK
        try:
            ipr.route(command, family=FAMILY[route.destination.version], **arguments)
        except NetlinkError as error:
            problems.append(
                f"The route to {route.destination} in table {table} cannot be {_DONE[command]}: "
                f"{os.strerror(error.code)}."
            )


_DONE = {"add": "added", "del": "removed"}


def _named(subnet: Subnet) -> str:
    vlan = f" of VLAN {subnet.vlan}" if subnet.vlan else ""
    return f"The subnet with gateway {subnet.gateway}/{subnet.prefix_length}{vlan}"
