"""The settings in which two Nodes must agree for their Pods to reach each other."""

from __future__ import annotations

from agent.config import Settings
from agent.net.tunnels import Tunnels


def modes(settings: Settings) -> dict[str, str]:
    """Return the effective values by key. Releases compare them with each other's, so keep their spelling."""
    config, encryption = settings.config, settings.encryption
    values = {
        "trafficEncapMode": settings.traffic_mode.value,
        "trafficEncryptionMode": "wireGuard" if encryption == "wireguard" else encryption,
    }
    if settings.traffic_mode.tunnels:
        values["tunnelType"] = config.tunnel_type
        values["tunnelPort"] = str(Tunnels(config.tunnel_type, config.tunnel_port).port)
    if encryption == "wireguard":
        values["wireGuard.port"] = str(config.wire_guard.port)
    elif encryption == "ipsec":
        values["ipsec.authenticationMode"] = config.ipsec.authentication_mode.lower()
        values["ipsec.udpEncapsulation"] = str(config.ipsec.udp_encapsulation).lower()
    return values
