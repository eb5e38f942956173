"""Check the kernel modules and ports that an agent's settings need, before the agent is installed."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Collection
from pathlib import Path

from agent.config import Settings
from agent.features.encryption.wireguard.device import DEVICE as WIREGUARD_LINK
from agent.net.model import TunnelUse
from agent.net.tunnels import Tunnels
from agent.net.wellknown import GOSSIP_PORT

# agent.core.nodes.abilities tries Geneve, VXLAN and WireGuard devices in the running kernel.
_TUNNEL_MODULES = {"gre": "ip_gre", "stt": "vport_stt"}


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
    if settings.egress or (settings.gates.enabled("ServiceExternalIP") and settings.traffic_mode.tunnels):
        needed |= {
            (protocol, config.cluster_port or GOSSIP_PORT): "clusterPort" for protocol in ("TCP", "UDP")
        }
    if _has_kernel_tunnel(settings) and config.tunnel_type in ("geneve", "vxlan"):
        tunnels = Tunnels(config.tunnel_type, config.tunnel_port)
        if tunnels.kernel_device not in links:
            needed["UDP", tunnels.port] = "tunnelPort"
    if settings.encryption == "wireguard" and WIREGUARD_LINK not in links:
        needed["UDP", config.wire_guard.port] = "wireGuard.port"
    if settings.encryption == "ipsec":
        needed["UDP", 4500] = "trafficEncryptionMode"
    return needed


def _has_kernel_tunnel(settings: Settings) -> bool:
    """A tunnel that only Egress uses does not count, because the agent starts without it."""
    return settings.tunnel_use is TunnelUse.PODS and settings.config.ovs_datapath_type == "system"
