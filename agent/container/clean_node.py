"""clean_node: remove Antrea's files and network state from a Node, for ``antctl uninstall``.

It runs in a Pod on the host's network after the agent and OVS have stopped. Logs stay, and so do the standard
CNI plugins, which other Pod networks use too.
"""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
from collections.abc import Collection
from pathlib import Path
from typing import Any

import click

from agent.container.install_cni import BUNDLE, CHAINED, OLDER, PLUGIN
from agent.container.links import KERNEL_DATAPATH, USERSPACE_DATAPATH, is_ovs_port, list_links
from agent.features.egress.hostips.routes import TABLES as EGRESS_TABLES
from agent.features.egress.replies import ROUTING_TABLE as EGRESS_REPLY_TABLE
from agent.features.encryption.ipsec import xfrm
from agent.features.encryption.wireguard.device import DEVICE as WIREGUARD_LINK
from agent.features.encryption.wireguard.routing import ROUTING_TABLE as WIREGUARD_TABLE
from agent.features.proxy.hostroutes import PROTOCOL as SERVICE_ROUTES
from agent.host.files import CONFIGURATIONS, CONFLIST, bin_directories
from agent.host.firewall import firewalld
from agent.host.firewall.reconciler import Firewall
from agent.host.nft_netlink import delete_table, list_tables
from agent.host.routes import PROTOCOL as POD_ROUTES
from agent.net.wellknown import EGRESS_LINK, SECONDARY_BRIDGE_ALIAS

_OVS_TUNNELS = ("genev_sys_", "vxlan_sys_", "gre_sys", "ip6gre_sys")


def remove_files(host: Path) -> None:
    """Delete the CNI configuration, the plugin and the agent's state. Raises OSError."""
    paths = [
        *(host / CONFIGURATIONS / name for name in (CONFLIST, CHAINED, *OLDER)),
        *(directory / PLUGIN for directory in bin_directories(host)),
        *(path for directory in bin_directories(host) for path in directory.glob(f"{BUNDLE}*")),
        *(path for directory in bin_directories(host) for path in directory.glob(f".{BUNDLE}.*")),
        *(host / "var/run/antrea").glob("*"),
    ]
    for path in paths:
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)


def remove_network_state(devices: Collection[str]) -> None:
    """Delete routes, devices and nftables tables. Raises OSError or SubprocessError.

    ``devices`` are the configured names of the gateway and the bridge. A device of the host that has such
    a name stays.
    """
    links = list_links()
    _remove_routes(links)
    own = {
        name
        for name, link in links.items()
        if name.startswith("antrea-")
        or (name in devices and is_ovs_port(name, links))
        or link.get("ifalias") == SECONDARY_BRIDGE_ALIAS
    }
    # The alias of a veth names the uplink that the agent has made promiscuous for it.
    for uplink in {links[name].get("ifalias") for name in own} & links.keys():
        _run("ip", "link", "set", "dev", uplink, "promisc", "off")
    kinds = {links[name].get("linkinfo", {}).get("info_kind") for name in own}
    if "openvswitch" in kinds:
        _run("ovs-dpctl", "del-dp", KERNEL_DATAPATH)  # its internal ports cannot be deleted as links
        own |= {name for name in links if name.startswith(_OVS_TUNNELS)}  # they hold the tunnel's UDP port
    if "tun" in kinds:
        own.add(USERSPACE_DATAPATH)
    for name in sorted(own, key=lambda name: name == USERSPACE_DATAPATH):  # a repeated run needs that one
        if name in list_links():  # a veth disappears with its peer
            _run("ip", "link", "delete", "dev", name)
    # Last, so that no packet is forwarded without policies or encryption.
    for family, name in list_tables():
        if name == "antrea-encryption" and WIREGUARD_LINK not in links:
            xfrm.remove()
        if name.partition("-")[0] == "antrea":
            delete_table(family, name)


def _remove_routes(links: Collection[str]) -> None:
    # A feature's routing tables are Antrea's only if its link exists.
    tables = {str(table) for table in (*EGRESS_TABLES, EGRESS_REPLY_TABLE) if EGRESS_LINK in links}
    if WIREGUARD_LINK in links:
        tables.add(str(WIREGUARD_TABLE))
    for family in ("-4", "-6") if Path("/proc/net/if_inet6").exists() else ("-4",):
        for protocol in (POD_ROUTES, SERVICE_ROUTES):
            _run("ip", family, "route", "flush", "table", "all", "protocol", str(protocol))
        for rule in _ip(family, "rule") if tables else ():
            if rule.get("table") in tables:
                _run(
                    "ip", family, "rule", "delete", "priority", str(rule["priority"]), "table", rule["table"]
                )
        for table in tables & {route.get("table") for route in _ip(family, "route", "show", "table", "all")}:
            _run("ip", family, "route", "flush", "table", table)


def _ip(*arguments: str) -> Any:
    return json.loads(_run("ip", "-json", *arguments))


def _run(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout


@click.command("clean_node", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--host", default="/host", show_default=True, help="where the host's directories are mounted")
@click.option("--device", "devices", multiple=True, required=True, help="hostGateway and ovsBridge")
def main(host: str, devices: tuple[str, ...]) -> None:
    """Remove Antrea's CNI plugin, devices, routes and nftables tables from this Node."""
    try:
        remove_files(Path(host))
        remove_network_state(devices)
        if errors := Firewall(Path(host)).reconcile(None):
            raise click.ClickException(" ".join(errors))
        firewalld.remove_files(Path(host))
    except subprocess.CalledProcessError as error:
        raise click.ClickException(f"`{shlex.join(error.cmd)}` failed: {error.stderr.strip()}") from error
    except (OSError, subprocess.SubprocessError) as error:
        raise click.ClickException(str(error)) from error


if __name__ == "__main__":
    main()
