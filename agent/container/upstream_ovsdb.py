"""Return OVS's database to the form in which upstream Antrea's agent expects it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from agent.container.ovsdb_file import Operation, Row, elements, select, transact, update
from agent.datapath.ovs.ports import (
    AF_XDP,
    CONTAINER,
    GATEWAY,
    LAYER7_PREFIX,
    LIVENESS,
    SECONDARY,
    TRAFFIC_CONTROL,
    TYPE,
    UNFLOODED,
)
from agent.host.hostrules import UNDERLAY

_OWN_PORT_KEYS = ("pod-uid", "pool-gateway", "pool-vlan")


def hand_back(path: Path) -> set[str]:
    """Remove this agent's bridges, ports and keys, and return the names of the ports that remain.

    Blocks. Raises ConfigurationError, also if ovsdb-server is running.
    """
    if not path.exists():
        return set()
    transact(path, list(_changes(path)))
    return {port["name"] for port in select(path, "Port")}


def _changes(path: Path) -> Iterator[Operation]:
    interfaces = {row["name"]: row for row in select(path, "Interface")}
    ports = select(path, "Port")
    gateways = {port["_uuid"][1] for port in ports if _type(port) == GATEWAY}
    for bridge in select(path, "Bridge"):
        if bridge["name"] == UNDERLAY or _type(bridge) == SECONDARY:
            yield _delete("Open_vSwitch", "bridges", bridge["_uuid"])
        elif not gateways.isdisjoint(uuid for _, uuid in elements(bridge["ports"])):
            # Upstream's vswitchd starts with flow-restore-wait, so it forwards nothing without flows.
            yield update("Bridge", bridge, fail_mode=["set", []])
    yield _delete("Bridge", "external_ids", TRAFFIC_CONTROL)
    yield _delete("Port", "external_ids", *_OWN_PORT_KEYS)
    for port in ports:
        name, kind = port["name"], _type(port)
        if not kind or name not in interfaces:  # the administrator's
            continue
        # Upstream would use these veths in place of the ports that it creates for the same purpose.
        helper = (kind == TRAFFIC_CONTROL and name.startswith(LAYER7_PREFIX)) or (
            kind == "uplink" and name.startswith("antrea-")
        )
        if kind in (SECONDARY, LIVENESS) or (helper and interfaces[name]["type"] != "internal"):
            yield _delete("Bridge", "ports", port["_uuid"])
        elif kind in (CONTAINER, TRAFFIC_CONTROL):
            yield update("Interface", interfaces[name], ofport_request=["set", []])
            if interfaces[name]["type"] == AF_XDP:
                yield update("Interface", interfaces[name], type="", options=["map", []])
            if kind == TRAFFIC_CONTROL and elements(port["tag"]) == UNFLOODED["tag"]:
                yield update("Port", port, tag=["set", []])


def _type(row: Row) -> str:
    return str(dict(elements(row["external_ids"])).get(TYPE, ""))


def _delete(table: str, column: str, *keys: object) -> Operation:
    """Return the operation that deletes elements of a set, or keys of a map, in all rows."""
    return {"op": "mutate", "table": table, "where": [], "mutations": [[column, "delete", ["set", keys]]]}
