"""Check the kernel modules and ports that an agent's settings need, before the agent is installed."""

from __future__ import annotations

import errno
import os
import re
import socket
import subprocess
from collections.abc import Collection
from pathlib import Path

from agent.config import Settings
from agent.features.encryption.wireguard.device import DEVICE as WIREGUARD_LINK
from agent.net.wellknown import GOSSIP_PORT, TUNNEL_PORTS

# agent.core.nodes.abilities tries Geneve, VXLAN and WireGuard devices in the running kernel.
_TUNNEL_MODULES = {"gre": "ip_gre", "stt": "vport_stt"}
_SOCKET_TYPES = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}


def modules(settings: Settings) -> dict[str, str]:
    """Return the modules that no dry run can test, other than openvswitch, each with what needs it."""
    config = settings.config
    needed = {} if settings.traffic_mode.chained else {"veth": "the Pod network"}
    if config.ovs_datapath_type == "netdev":
        needed["tun"] = "ovsDatapathType=netdev"
    elif _has_kernel_tunnel(settings) and config.tunnel_type in _TUNNEL_MODULES:
        needed[_TUNNEL_MODULES[config.tunnel_type]] = f"tunnelType={config.tunnel_type}"
    if settings.encryption == "ipsec":
        needed |= dict.fromkeys(("xfrm_user", "esp4"), "trafficEncryptionMode=ipsec")
    return needed


def has_module(name: str, host: Path) -> bool | None:
    """Whether a module is loaded, built in or loadable. None if the host has no index of its modules."""
    if (host / "sys/module" / name).exists():
        return True
    if not (host / "lib/modules" / os.uname().release / "modules.dep.bin").exists():
        return None
    command = ["modprobe", "--show-depends", f"--dirname={host}", f"--config={host}/etc/modprobe.d", name]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    # Hardened hosts disable a module with a line such as "install geneve /bin/false".
    return done.returncode == 0 and not re.search(r"(?m)^install \S*(false|true)\s*$", done.stdout)


def ports(settings: Settings, links: Collection[str] = ()) -> dict[tuple[str, int], str]:
    """Return the protocols and ports that the agent opens, each with the key that changes it.

    A port is left out if one of ``links`` holds it and the agent would reuse that link.
    """
    config = settings.config
    needed = {("TCP", config.api_port): "agent.apiPort"}
    if any(map(settings.gates.enabled, ("Egress", "ServiceExternalIP"))) and settings.traffic_mode.tunnels:
        needed |= {
            (protocol, config.cluster_port or GOSSIP_PORT): "clusterPort" for protocol in _SOCKET_TYPES
        }
    if _has_kernel_tunnel(settings) and config.tunnel_type in ("geneve", "vxlan"):
        port = config.tunnel_port or TUNNEL_PORTS[config.tunnel_type]
        if f"{config.tunnel_type[:5]}_sys_{port}" not in links:
            needed["UDP", port] = "tunnelPort"
    if settings.encryption == "wireguard" and WIREGUARD_LINK not in links:
        needed["UDP", config.wire_guard.port] = "wireGuard.port"
    if settings.encryption == "ipsec":
        needed["UDP", 4500] = "trafficEncryptionMode"
    return needed


def is_in_use(protocol: str, port: int) -> bool:
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family, _SOCKET_TYPES[protocol]) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, protocol == "TCP")
                probe.bind(("", port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False


def _has_kernel_tunnel(settings: Settings) -> bool:
    return settings.traffic_mode.tunnels and settings.config.ovs_datapath_type == "system"
