"""Policy routing that sends traffic with an Egress IP in a separate subnet through that subnet's gateway.

    rule: mark of an IP ─▶ table 101…120, one for each subnet ─▶ link route and default route

As upstream, Antrea owns these tables and deletes unknown routes in them. Table assignments are recovered from
the kernel, so a restart changes nothing.
"""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from pyroute2 import IPRoute

from agent.features.egress import replies
from agent.features.egress.hostips.devices import transport_of
from agent.features.egress.hostips.egress_vlans import link_of
from agent.features.egress.hostips.links import reported
from agent.features.egress.model import LocalIP, Subnet
from agent.host.dump import TableRoute, read_addresses, read_table
from agent.host.gateway import FAMILY
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.route_batch import SCOPE_LINK
from agent.net.model import NodeConfig
from agent.net.wellknown import EGRESS_TABLES
from runtime import log

logger = log.get(__name__)

TABLES = EGRESS_TABLES
_TO_TABLE = 1  # FR_ACT_TO_TBL
# Rule selectors that the agent uses, and those that foreign rules may use.
_OURS = ("fwmark", "fwmask", "iifname")
_MATCHES = (*_OURS, "oifname", "src", "dst", "ip_proto", "uid_range")

RuleMatch = Callable[[int], Mapping[str, Any]]
"""Returns the pyroute2 ``rule`` arguments that match a mark."""


class Rule(msgspec.Struct, frozen=True):
    version: int
    table: int
    match: frozenset[tuple[str, Any]]


class EgressRoutes:
    def __init__(
        self,
        netlink: Netlink,
        node: NodeConfig,
        rule_match: RuleMatch,
        concern: HostSubscription | None = None,
    ) -> None:
        """Create the route manager. It adds the links that it uses to the subscription ``concern``.

        Deleting a link silently removes its routes or, for antrea-gw0, its mark rules.
        """
        self._netlink = netlink
        self._node = node
        self._rule_match = rule_match
        self._problems: list[str] = []
        self._concern = concern or HostSubscription()

    async def apply(self, ips: Collection[LocalIP]) -> None:
        """Reconcile rules and routes for the IPs that have a subnet. Call it after ``HostAddresses.apply``,
        which creates the links. A failure for one subnet is logged, does not affect the others, and is
        retried by the next call. Raises OSError or TimeoutError if netlink fails.
        """
        marks: dict[Subnet, list[int]] = {}
        for one in ips:
            if one.subnet is not None:
                marks.setdefault(one.subnet, []).append(one.mark)

        def reconcile(ipr: IPRoute) -> list[str]:
            problems = self._reconcile(ipr, marks)
            with reported(
                problems, f"Cannot update routing table {replies.ROUTING_TABLE} for Egress replies"
            ):
                replies.reconcile_routes(ipr, self._node, bool(ips))
            return problems

        problems = await self._netlink.run(reconcile)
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
        # Fill a table before adding its rules, and empty it after deleting them.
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
    """Assign each subnet a routing table, until they run out. Prefer the one that already has its routes,
    then an empty one, then a stale one. ``present`` has the routes by IP version and table.
    """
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
    """Return the IP rules that point to Egress tables, with their kernel-assigned priorities."""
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
    with reported(problems, f"The rule for {match} and table {rule.table} cannot be {_DONE[command]}"):
        ipr.rule(command, family=FAMILY[rule.version], table=rule.table, **match, **more)


def _change_routes(
    ipr: IPRoute, table: int, routes: Iterable[TableRoute], command: str, problems: list[str]
) -> None:
    # The subnet itself comes first: through it the kernel finds the gateway.
    for route in sorted(routes, key=lambda route: route.via is not None, reverse=command == "del"):
        arguments: dict[str, Any] = {"oif": route.device, "dst": str(route.destination), "table": table}
        if route.via is not None:
            arguments["gateway"] = str(route.via)
        elif route.destination.version == 4:
            arguments["scope"] = SCOPE_LINK
        with reported(
            problems, f"The route to {route.destination} in table {table} cannot be {_DONE[command]}"
        ):
            ipr.route(command, family=FAMILY[route.destination.version], **arguments)


_DONE = {"add": "added", "del": "removed"}


def _named(subnet: Subnet) -> str:
    vlan = f" of VLAN {subnet.vlan}" if subnet.vlan else ""
    return f"The subnet with gateway {subnet.gateway}/{subnet.prefix_length}{vlan}"
