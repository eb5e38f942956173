"""clean_node: remove Antrea's files and network state from a Node, for ``antctl uninstall``.

It runs in a Pod on the host's network after the agent and OVS have stopped. Logs stay, and so do the standard
CNI plugins, which other Pod networks use too.
"""

from __future__ import annotations

import shlex
import shutil
import subprocess
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

import click

from agent.container.install_cni import BUNDLE, OLDER
from agent.container.links import KERNEL_DATAPATH, USERSPACE_DATAPATH, ip, is_ovs_port, kind_of, list_links
from agent.core.cni import confdir, history
from agent.core.cni.addons import PLUGIN
from agent.core.nodepolicies import saved
from agent.features.egress.hostips.routes import TABLES as EGRESS_TABLES
from agent.features.egress.replies import ROUTING_TABLE as EGRESS_REPLY_TABLE
from agent.features.encryption.ipsec import xfrm
from agent.features.encryption.wireguard.device import DEVICE as WIREGUARD_LINK
from agent.features.encryption.wireguard.routing import ROUTING_TABLE as WIREGUARD_TABLE
from agent.features.proxy.hostroutes import PROTOCOL as SERVICE_ROUTES
from agent.host import xdp
from agent.host.files import CHAINED, CONFIGURATIONS, CONFLIST, bin_directories
from agent.host.firewall import firewalld
from agent.host.firewall.reconciler import Firewall
from agent.host.hostrules import HOST_ENDS
from agent.host.nft_netlink import delete_table, list_tables
from agent.host.routes import PROTOCOL as POD_ROUTES
from agent.host.upstream import remove_leftovers
from agent.net.wellknown import EGRESS_LINK, SECONDARY_BRIDGE_ALIAS

RUN_DIR = "var/run/antrea"  # below the host's root
STATE_DIR = "var/lib/antrea"
OVS_RUN_DIR = f"{RUN_DIR}/openvswitch"
_OVS_TUNNELS = ("genev_sys_", "vxlan_sys_", "gre_sys", "ip6gre_sys")


def remove_files(host: Path) -> None:
    """Delete the CNI configuration, the plugin and the agent's state. Raises OSError."""
    remove_state(host)
    for name in (*OLDER, CHAINED, CONFLIST):
        confdir.remove(host / CONFIGURATIONS / name, confdir.installed_on(host))
    for directory in bin_directories(host):
        remove_plugin(directory)
    remove_paths((host / RUN_DIR).glob("*"))


def remove_state(host: Path) -> None:
    """Delete the agent's files that survive a reboot."""
    saved.remove(host / STATE_DIR)
    remove_paths([host / STATE_DIR / history.FILE, *(host / STATE_DIR).glob(f".{history.FILE}.*")])


def remove_plugin(directory: Path) -> None:
    remove_paths([directory / PLUGIN, *directory.glob(f"{BUNDLE}*"), *directory.glob(f".{BUNDLE}.*")])


def remove_paths(paths: Iterable[Path]) -> None:
    for path in list(paths):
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
    flush_routes(POD_ROUTES, SERVICE_ROUTES)
    remove_policy_routing(links)
    own = own_links(links, devices)
    kinds = {kind_of(links[name]) for name in own}
    if "openvswitch" in kinds:
        run("ovs-dpctl", "del-dp", KERNEL_DATAPATH)  # its internal ports cannot be deleted as links
        own |= {name for name in links if name.startswith(_OVS_TUNNELS)}  # they hold the tunnel's UDP port
    if "tun" in kinds:
        own.add(USERSPACE_DATAPATH)
    remove_links(own, links)
    for name, link in links.items():  # the veths of running Pods stay
        if "xdp" in link and link.get("group") == str(HOST_ENDS):
            xdp.detach_socket_program(name)
    # Last, so that no packet is forwarded without policies or encryption.
    for family, name in list_tables():
        if name == "antrea-encryption" and WIREGUARD_LINK not in links:
            xfrm.remove()
        if name.partition("-")[0] == "antrea":
            delete_table(family, name)


def own_links(links: Mapping[str, Any], devices: Collection[str]) -> set[str]:
    """Return the links that Antrea has created. The veth of a Pod named antrea-… is among them."""
    return {
        name
        for name, link in links.items()
        if name.startswith("antrea-")
        or (name in devices and is_ovs_port(name, links))
        or link.get("ifalias") == SECONDARY_BRIDGE_ALIAS
    }


def remove_links(names: Collection[str], links: Mapping[str, Any]) -> None:
    # The alias of a veth names the uplink that the agent has made promiscuous for it.
    for uplink in {links.get(name, {}).get("ifalias") for name in names} & links.keys():
        run("ip", "link", "set", "dev", uplink, "promisc", "off")
    for name in sorted(names, key=lambda name: name == USERSPACE_DATAPATH):  # a repeated run needs that one
        if name in list_links():  # a veth disappears with its peer
            run("ip", "link", "delete", "dev", name)


def flush_routes(*protocols: int) -> None:
    for family in _families():
        for protocol in protocols:
            run("ip", family, "route", "flush", "table", "all", "protocol", str(protocol))


def remove_policy_routing(links: Collection[str]) -> None:
    # A feature's routing tables are Antrea's only if its link exists.
    tables = {str(table) for table in (*EGRESS_TABLES, EGRESS_REPLY_TABLE) if EGRESS_LINK in links}
    if WIREGUARD_LINK in links:
        tables.add(str(WIREGUARD_TABLE))
    for family in _families():
        for rule in ip(family, "rule") if tables else ():
            if rule.get("table") in tables:
                run("ip", family, "rule", "delete", "priority", str(rule["priority"]), "table", rule["table"])
        for table in tables & {route.get("table") for route in ip(family, "route", "show", "table", "all")}:
            run("ip", family, "route", "flush", "table", table)


def _families() -> tuple[str, ...]:
    return ("-4", "-6") if Path("/proc/net/if_inet6").exists() else ("-4",)


def run(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout


@click.command("clean_node", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--host", default="/host", show_default=True, help="where the host's directories are mounted")
@click.option("--device", "devices", multiple=True, required=True, help="hostGateway and ovsBridge")
def main(host: str, devices: tuple[str, ...]) -> None:
    """Remove Antrea's CNI plugin, devices, routes and nftables tables from this Node."""
    try:
        remove_files(Path(host))
        remove_network_state(devices)
        remove_leftovers(Path(host, OVS_RUN_DIR))
        if errors := Firewall(Path(host)).reconcile(None):
            raise click.ClickException(" ".join(errors))
        firewalld.remove_files(Path(host))
    except subprocess.CalledProcessError as error:
        raise click.ClickException(f"`{shlex.join(error.cmd)}` failed: {error.stderr.strip()}") from error
    except (OSError, subprocess.SubprocessError) as error:
        raise click.ClickException(str(error)) from error


if __name__ == "__main__":
    main()
