"""Manage br-int in OVSDB: the bridge, its gateway and tunnel ports, and one port per Pod.

Rows match those of Antrea v2.7, except for ``fail_mode=secure``. With the default mode, a restarted
ovs-vswitchd forwards everything until its flows are restored.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from agent.datapath.ovs import commands
from agent.datapath.ovs.database import Command, Database, DatabaseError, Row
from agent.datapath.ovs.ports import (
    GATEWAY,
    TUNNEL,
    TYPE,
    Port,
    container_external_ids,
    gateway_columns,
    pod_interface,
    tunnel_columns,
)
from agent.net.model import PodInterface
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

PROTOCOLS = ["OpenFlow10", "OpenFlow15"]


class PortError(DatabaseError):
    """vswitchd has tried to open a port, and failed."""


class OVSBridge:
    """The agent's bridge. Reads come from the database's local copy; writes are transactions."""

    def __init__(self, database: Database, name: str = "br-int", *, datapath_type: str = "system") -> None:
        self.database = database
        self.name = name
        self.datapath_type = datapath_type

    @property
    def management_socket(self) -> Path:
        """The path of the bridge's OpenFlow socket."""
        return self.database.run_dir / f"{self.name}.mgmt"

    @property
    def userspace(self) -> bool:
        return self.datapath_type == "netdev"

    @property
    def columns(self) -> dict[str, object]:
        """The desired columns of the bridge's row."""
        return {"datapath_type": self.datapath_type, "protocols": PROTOCOLS, "fail_mode": ["secure"]}

    async def ensure(self, timeout: float = 5.0) -> str:
        """Create or update the bridge, then wait for and return its datapath ID (16 hex digits).

        Existing external_ids are preserved, because they hold the round number.
        """
        await self.database.transact(commands.ensure_bridge(self.name, self.columns))
        return str(
            await self.database.wait_for(
                f"a datapath id for the bridge {self.name}", lambda: self.datapath_id, timeout
            )
        )

    @property
    def uuid(self) -> str:
        """The random ID of the bridge's row. Raises LookupError if the bridge does not exist."""
        if row := self.database.find("Bridge", self.name):
            return str(row["_uuid"])
        raise LookupError(f"there is no bridge {self.name}")

    @property
    def external_ids(self) -> Mapping[str, str]:
        row = self.database.find("Bridge", self.name)
        return dict(row["external_ids"]) if row else {}

    @property
    def datapath_id(self) -> str | None:
        row = self.database.find("Bridge", self.name)
        return _scalar(row["datapath_id"]) if row else None

    # The round number of the flows' cookies (Antrea v2.7: external_ids:roundNum, decimal).

    @property
    def round_number(self) -> int | None:
        row = self.database.find("Bridge", self.name)
        text = row["external_ids"].get("roundNum", "") if row else ""
        return int(text) if text.isascii() and text.isdigit() else None

    async def set_round_number(self, value: int) -> None:
        ids = {"roundNum": str(value)}
        await self.database.transact(commands.set_bridge_external_ids(self.name, ids))

    async def remember_round(self, value: int) -> None:
        """Store the cookie round number in OVSDB, as a fallback for the next start. Failures are logged."""
        try:
            if value != self.round_number:
                await self.set_round_number(value)
        except DatabaseError as error:
            logger.error("The round number %d cannot be kept in OVSDB: %s", value, error)

    # flow-restore-wait: while set, a starting vswitchd forwards nothing on any of its bridges.

    @property
    def flow_restore_wait(self) -> bool:
        roots = self.database.rows("Open_vSwitch")
        return any(row["other_config"].get("flow-restore-wait") == "true" for row in roots)

    async def clear_flow_restore_wait(self) -> None:
        """Clear flow-restore-wait. If the OVS supervisor died after setting it, the Node drops everything."""
        if self.flow_restore_wait:
            await self.database.transact(commands.set_other_config({"flow-restore-wait": None}))

    async def keep_forwarding(self, has_flows: Callable[[], bool]) -> None:
        """Clear flow-restore-wait whenever it is seen while flows are installed. Runs until cancelled. After
        an ovsdb-server restart, flows are restored before the OVSDB connection is.
        """

        async def clear() -> None:
            if self.flow_restore_wait and has_flows():
                await self.clear_flow_restore_wait()

        backoff = Backoff(1, 1, jitter=0)
        loop = ReconcileLoop(
            "flow-restore-wait", clear, expected=(DatabaseError,), backoff=backoff, at_start=False
        )
        unsubscribe = self.database.subscribe(loop.trigger)
        try:
            await loop.run()
        finally:
            unsubscribe()

    # Ports.

    def ports(self) -> Iterator[Port]:
        bridge = self.database.find("Bridge", self.name)
        for key in bridge["ports"] if bridge else ():
            if port := self._port_of(self.database.row("Port", key)):
                yield port

    def port(self, name: str) -> Port | None:
        bridge, row = self.database.find("Bridge", self.name), self.database.find("Port", name)
        return self._port_of(row) if bridge and row and row["_uuid"] in bridge["ports"] else None

    def is_down(self, name: str) -> bool:
        """Return whether vswitchd reports that a port's device is down or has no carrier."""
        row = self.database.find("Interface", name)
        return row is not None and row["link_state"] == ["down"]

    def _port_of(self, row: Row | None) -> Port | None:
        if row is None or not row["interfaces"]:
            return None
        interface = self.database.row("Interface", row["interfaces"][0])
        return _port(row, interface) if interface else None

    def pod_interfaces(self) -> Iterator[PodInterface]:
        """Yield the Pod interfaces recorded in the ports' external_ids. Invalid ones are logged and
        skipped.
        """
        for port in self.ports():
            if interface := pod_interface(port):
                yield interface
            elif port.antrea_type == "container":
                logger.warning(
                    "The port %s of %s has unreadable external_ids and is skipped", port.name, self.name
                )

    async def ensure_gateway(
        self, name: str = "antrea-gw0", *, mtu: int, timeout: float = 5.0, default_mac: str = ""
    ) -> Port:
        """Ensure the internal port that connects the Node to the Pod network, and return it.

        An existing gateway keeps its name and MAC. A new one gets ``default_mac``, or else a random one.
        """
        existing = self._of_type(GATEWAY)
        name = existing.name if existing else name
        row = self.database.find("Interface", name)
        mac = (_scalar(row["mac"]) if row else None) or default_mac or random_mac()
        columns = gateway_columns(mac, mtu)
        await self.database.transact(commands.ensure_port(self.name, name, columns, {TYPE: GATEWAY}))
        return await self.wait_ofport(name, timeout)

    async def ensure_tunnel(
        self,
        name: str = "antrea-tun0",
        *,
        tunnel_type: str = "geneve",
        port: int = 0,
        csum: bool = False,
        timeout: float = 5.0,
    ) -> Port:
        """Ensure the flow-based tunnel port, whose remote IP and key are set by flows, and return it.

        The port is recreated if its type or UDP port differs, because OVS cannot change these in place.
        """
        columns = tunnel_columns(tunnel_type, port, csum)
        options = columns["options"]
        existing = self._of_type(TUNNEL)
        if existing is not None:
            name = existing.name
            if existing.type != tunnel_type or existing.options.get("dst_port") != options.get("dst_port"):
                await self.delete_port(name)
        await self.database.transact(commands.ensure_port(self.name, name, columns, {TYPE: TUNNEL}))
        return await self.wait_ofport(name, timeout)

    async def remove_tunnel(self) -> bool:
        """Delete the tunnel port, of any name, that earlier settings left. Return whether there was one."""
        if existing := self._of_type(TUNNEL):
            await self.delete_port(existing.name)
        return existing is not None

    def pin_ofports(self) -> Command:
        """Return a command that must come first in a transaction that adds ports without ofport_request.

        A starting vswitchd can otherwise give a new port the number of an existing one, which flows refer to.
        """
        database = self.database
        bridge = database.find("Bridge", self.name)
        own = set(bridge["ports"] if bridge else ())
        unpinned = (row["name"] for row in database.rows("Interface") if not row["ofport_request"])
        return commands.pin_ofports(
            [name for name in unpinned if (port := database.find("Port", name)) and port["_uuid"] in own]
        )

    async def add_pod_port(self, interface: PodInterface, netns: str, timeout: float = 5.0) -> int:
        """Attach a Pod's host veth to the bridge and return its ofport. Waiting ports share a transaction."""
        name, ids = interface.name, container_external_ids(interface, netns)
        add = commands.ensure_port(self.name, name, {"type": ""}, ids)
        # The caller's rollback would miss a port that is not in the cache yet.
        undo = commands.delete_port(self.name, name) if self.port(name) is None else None
        await self.database.transact_merged(name, self._pin_current_ofports, add, undo=undo)
        return (await self.wait_ofport(name, timeout)).ofport

    def _pin_current_ofports(self, api: Any) -> Any:
        """``pin_ofports`` as one command for all ports of a transaction, evaluated when that starts."""
        return self.pin_ofports()(api)

    async def delete_port(self, name: str) -> None:
        """Delete a port if it exists. Waiting ports share a transaction."""
        await self.database.transact_merged(name, commands.delete_port(self.name, name))

    async def wait_ofport(self, name: str, timeout: float = 5.0) -> Port:
        """Wait until a port has an ofport, and return it. Raises DatabaseError on failure or timeout."""

        def numbered() -> Port | None:
            port = self.port(name)
            if port is None or not (port.ofport or port.error):
                return None
            # vswitchd creates the device first and sets the requested MAC shortly afterwards.
            row = self.database.find("Interface", name)
            settled = row is None or not row["mac"] or row["mac"] == row["mac_in_use"] or port.ofport < 0
            return port if settled else None

        port = await self.database.wait_for(f"an OpenFlow port number for {name}", numbered, timeout)
        assert isinstance(port, Port)
        if port.ofport <= 0:
            raise PortError(f"Open vSwitch cannot open the port {name}: {port.error or 'no reason given'}.")
        return port

    def _of_type(self, antrea_type: str) -> Port | None:
        return next((port for port in self.ports() if port.antrea_type == antrea_type), None)


def _port(row: Row, interface: Row) -> Port:
    return Port(
        name=row["name"],
        type=interface["type"],
        ofport=_scalar(interface["ofport"]) or 0,
        mac=(_scalar(interface["mac"]) or _scalar(interface["mac_in_use"]) or "").lower(),
        external_ids=row["external_ids"],
        options=interface["options"],
        ofport_request=_scalar(interface["ofport_request"]),
        error=_scalar(interface["error"]) or "",
    )


def _scalar(value: Any) -> Any:
    """Unwrap an optional OVSDB column, which is a list of at most one element."""
    if isinstance(value, list):
        return value[0] if value else None
    return value or None


def random_mac() -> str:
    """A unicast, locally administered MAC address."""
    octets = [(random.randrange(256) & 0xFC) | 0x02, *(random.randrange(256) for _ in range(5))]
    return ":".join(f"{octet:02x}" for octet in octets)
