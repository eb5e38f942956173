"""Idempotent commands for OVSDB transactions.

They run in the OVSDB thread, against the library's up-to-date rows.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ovsdbapp.backend.ovs_idl import idlutils
from ovsdbapp.backend.ovs_idl.command import BaseCommand

_MAX_OFPORT = 65279  # higher numbers are reserved, and cannot be requested
_UNSET = object()  # a row that this transaction inserts has no attribute for a column not set yet


class _Function(BaseCommand):  # type: ignore[misc]  # ovsdbapp has no type hints
    """An ovsdbapp command that wraps a function of (api, txn) and stores its result."""

    def __init__(self, api: Any, function: Callable[[Any, Any], Any]) -> None:
        super().__init__(api)
        self.function = function

    def run_idl(self, txn: Any) -> None:
        self.result = self.function(self.api, txn)


def _command(function: Callable[[Any, Any], Any]) -> Callable[[Any], BaseCommand]:
    return lambda api: _Function(api, function)


def _find(api: Any, table: str, name: str) -> Any:
    return idlutils.row_by_value(api.idl, table, "name", name, None)


def _is_elsewhere(api: Any, port: Any, bridge: Any) -> bool:
    """Return whether the port belongs to another bridge. Every port has a bridge, so only the others are
    searched: br-int may have thousands of ports, and the library rebuilds the list on each access.
    """
    return any(port in other.ports for other in api.tables["Bridge"].rows.values() if other != bridge)


def _set(row: Any, columns: Mapping[str, Any]) -> None:
    for column, value in columns.items():
        if getattr(row, column, _UNSET) != value:
            setattr(row, column, value)


def _set_keys(row: Any, column: str, wanted: Mapping[str, str | None]) -> None:
    """Set keys of a map column, keeping all other keys. A value of None removes its key."""
    present = dict(getattr(row, column))
    for key, value in wanted.items():
        if value is None:
            present.pop(key, None)
        else:
            present[key] = value
    if present != getattr(row, column):
        row.verify(column)  # the whole map is written, so retry after a concurrent change
        setattr(row, column, present)


def ensure_bridge(
    name: str, columns: Mapping[str, Any], initial_columns: Mapping[str, Any] = {}
) -> Callable[[Any], BaseCommand]:
    """Ensure that the bridge exists with these columns, preserving external_ids and other_config.

    ``initial_columns`` are set only if this command creates the bridge. The caller cannot tell in advance,
    because another client may add or delete the bridge before the transaction runs.
    """

    def run(api: Any, txn: Any) -> None:
        bridge = _find(api, "Bridge", name)
        if bridge is None:
            bridge = txn.insert(api.tables["Bridge"])
            bridge.name = name
            _set(bridge, initial_columns)
            root = next(iter(api.tables["Open_vSwitch"].rows.values()))
            root.addvalue("bridges", bridge)
        _set(bridge, columns)

    return _command(run)


def delete_bridge(name: str, external_ids: Mapping[str, str] = {}) -> Callable[[Any], BaseCommand]:
    """Delete the bridge, if it exists and has these external_ids."""

    def run(api: Any, txn: Any) -> None:
        bridge = _find(api, "Bridge", name)
        if bridge is not None and external_ids.items() <= bridge.external_ids.items():
            for root in api.tables["Open_vSwitch"].rows.values():
                root.delvalue("bridges", bridge)

    return _command(run)


def set_bridge_external_ids(name: str, wanted: Mapping[str, str | None]) -> Callable[[Any], BaseCommand]:
    def run(api: Any, txn: Any) -> None:
        bridge = _find(api, "Bridge", name)
        if bridge is None:
            raise LookupError(f"there is no bridge {name}")
        _set_keys(bridge, "external_ids", wanted)

    return _command(run)


def set_other_config(wanted: Mapping[str, str | None]) -> Callable[[Any], BaseCommand]:
    """Set keys of Open_vSwitch.other_config, the global settings of ovs-vswitchd."""

    def run(api: Any, txn: Any) -> None:
        for root in api.tables["Open_vSwitch"].rows.values():
            _set_keys(root, "other_config", wanted)

    return _command(run)


def raise_conntrack_timeouts(
    datapath_type: str, zones: Sequence[int], minimums: Mapping[str, int]
) -> Callable[[Any], BaseCommand]:
    """Give each zone a timeout policy with at least these seconds, keeping higher and other timeouts."""

    def run(api: Any, txn: Any) -> None:
        root = next(iter(api.tables["Open_vSwitch"].rows.values()))
        if (datapath := root.datapaths.get(datapath_type)) is None:
            datapath = txn.insert(api.tables["Datapath"])
            root.setkey("datapaths", datapath_type, datapath)
        rows = dict(getattr(datapath, "ct_zones", {}))
        for zone in zones:
            if zone not in rows:
                rows[zone] = txn.insert(api.tables["CT_Zone"])
            if (policy := next(iter(getattr(rows[zone], "timeout_policy", ())), None)) is None:
                policy = rows[zone].timeout_policy = txn.insert(api.tables["CT_Timeout_Policy"])
            present = getattr(policy, "timeouts", {})
            raised = {key: seconds for key, seconds in minimums.items() if present.get(key, 0) < seconds}
            _set(policy, {"timeouts": present | raised})
        _set(datapath, {"ct_zones": rows})

    return _command(run)


def vary_conntrack_timeout(
    datapath_type: str, zones: Sequence[int], key: str
) -> Callable[[Any], BaseCommand]:
    """Change one timeout by a second in the zones' existing policies, so that ovs-vswitchd applies them."""

    def run(api: Any, txn: Any) -> None:
        datapath = next(iter(api.tables["Open_vSwitch"].rows.values())).datapaths.get(datapath_type)
        rows = (row for zone, row in getattr(datapath, "ct_zones", {}).items() if zone in zones)
        for policy in {policy for row in rows for policy in row.timeout_policy}:
            _set(policy, {"timeouts": policy.timeouts | {key: policy.timeouts.get(key, 3600) ^ 1}})

    return _command(run)


def ensure_port(
    bridge_name: str,
    name: str,
    interface_columns: Mapping[str, Any],
    external_ids: Mapping[str, str],
    port_columns: Mapping[str, Any] = {},
) -> Callable[[Any], BaseCommand]:
    """Ensure that the bridge has a port and interface of this name, with these columns and external_ids.

    Fails if the port belongs to another bridge.
    """

    def run(api: Any, txn: Any) -> None:
        bridge = _find(api, "Bridge", bridge_name)
        if bridge is None:
            raise LookupError(f"there is no bridge {bridge_name}")
        port = _find(api, "Port", name)
        if port is None:
            interface = txn.insert(api.tables["Interface"])
            interface.name = name
            port = txn.insert(api.tables["Port"])
            port.name = name
            port.interfaces = [interface]
            bridge.addvalue("ports", port)
        elif _is_elsewhere(api, port, bridge):
            raise LookupError(f"the port {name} belongs to another bridge than {bridge_name}")
        else:
            interface = port.interfaces[0]
        _set(interface, interface_columns)
        _set(port, port_columns)
        if getattr(port, "external_ids", _UNSET) != dict(external_ids):
            port.external_ids = dict(external_ids)

    return _command(run)


def pin_ofports(names: Sequence[str]) -> Callable[[Any], BaseCommand]:
    """Make each of these interfaces request its current number, if it has one and requests none."""

    def run(api: Any, txn: Any) -> None:
        for name in names:
            row = _find(api, "Interface", name)
            if row is not None and not row.ofport_request and row.ofport and 0 < row.ofport[0] <= _MAX_OFPORT:
                row.ofport_request = row.ofport

    return _command(run)


def set_interface(name: str, columns: Mapping[str, Any]) -> Callable[[Any], BaseCommand]:
    def run(api: Any, txn: Any) -> None:
        interface = _find(api, "Interface", name)
        if interface is None:
            raise LookupError(f"there is no interface {name}")
        _set(interface, columns)

    return _command(run)


def delete_port(bridge_name: str, name: str) -> Callable[[Any], BaseCommand]:
    """Remove the port from the bridge, if present. OVSDB garbage-collects its interface row."""

    def run(api: Any, txn: Any) -> None:
        bridge = _find(api, "Bridge", bridge_name)
        port = _find(api, "Port", name)
        if bridge is not None and port is not None and not _is_elsewhere(api, port, bridge):
            bridge.delvalue("ports", port)

    return _command(run)
