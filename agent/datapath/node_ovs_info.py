"""Details of the Node and OVS that the agent collects only for reporting."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from agent.datapath.ovs.database import Database
from agent.datapath.pipeline import unixctl
from agent.net.model import IPAddress
from runtime import log

if TYPE_CHECKING:
    from pyroute2 import IPRoute

logger = log.get(__name__)


class OVSVersion:
    """Provides the OVS version that ovs-ctl wrote to OVSDB, or else the one that ovs-vswitchd reports."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._answered = ""

    async def ask(self) -> None:
        """Query ovs-vswitchd's version. Call this at startup and after each OVS restart."""
        control = unixctl.socket_of_vswitchd(self._database.run_dir)
        if control is None:
            return
        try:
            answer = await unixctl.call(control, "version")
        except unixctl.UnixctlError as error:
            logger.warning("The version of Open vSwitch is not known: %s", error)
            return
        found = re.search(r"\d+\.\d+\.\d+", answer)
        self._answered = found[0] if found else ""

    def __call__(self) -> str:
        """Return the version, or an empty string if it is unknown."""
        for row in self._database.rows("Open_vSwitch"):
            value = row["ovs_version"]
            if isinstance(value, list):
                value = value[0] if value else ""
            if value:
                return str(value)
        return self._answered


def port_uuid(database: Database, name: str) -> str:
    """The uuid of a port's row; empty if there is none."""
    row = database.find("Port", name)
    return str(row["_uuid"]) if row is not None else ""


def transport_info(ipr: IPRoute, addresses: tuple[IPAddress, ...], gateway: str) -> dict[str, Any]:
    """Return the transport device's name, MTU and addresses for AntreaAgentInfo's networkInfo. The gateway is
    skipped, because it may have the same addresses.
    """
    wanted = {str(address) for address in addresses}
    gateways = ipr.link_lookup(ifname=gateway)
    found: dict[str, Any] = {}
    for entry in ipr.get_addr():
        if entry.get("address") in wanted and entry["index"] not in gateways:
            if "transportInterface" not in found:
                (link,) = ipr.get_links(entry["index"])
                found["transportInterface"] = link.get("ifname")
                found["transportInterfaceMTU"] = link.get("mtu")
            found.setdefault("transportInterfaceIPs", []).append(
                f"{entry.get('address')}/{entry['prefixlen']}"
            )
    return found
