"""Recognize the packets of the tunnels between Nodes, and keep source NAT off their port."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address

from agent.net.wellknown import STT_PORT, TUNNEL_PORTS

_DEFAULT_PORTS = {**TUNNEL_PORTS, "stt": STT_PORT}
_PROTOCOLS = {"tcp": 6, "udp": 17, "gre": 47}
_FIRST_UNPRIVILEGED = 1024


class Tunnels:
    """Identifies tunnel packets. ``kind`` is the tunnelType; ``port`` 0 means its default. GRE has none."""

    def __init__(self, kind: str, port: int) -> None:
        self.port = _DEFAULT_PORTS.get(kind, 0) and (port or _DEFAULT_PORTS[kind])
        self.protocol = "tcp" if kind == "stt" else "udp" if self.port else "gre"
        self.protocol_number = _PROTOCOLS[self.protocol]
        self.kernel_device = f"{kind[:5]}_sys_{self.port}"  # holds the port on the kernel datapath

    @property
    def match(self) -> str:
        """The nftables match for tunnel packets."""
        return f"{self.protocol} dport {self.port}" if self.port else "meta l4proto gre"


def source_nat(
    tunnels: Tunnels | None, address: IPv4Address | IPv6Address | None = None, *, fully_random: bool = False
) -> list[str]:
    """Return nftables rules that translate the source to ``address``, or masquerade if there is none.

    They never choose the tunnels' port, because replies to it would look like tunnel packets. Each port stays
    on its side of that port, so the kernel still keeps it if it is free.
    """
    if address is None:
        statement, target = "masquerade", "masquerade to "
    elif address.version == 4:
        statement = target = f"snat ip to {address}"
    else:
        statement, target = f"snat ip6 to {address}", f"snat ip6 to [{address}]"
    rules = []
    if tunnels and (port := tunnels.port):
        first = _FIRST_UNPRIVILEGED if port >= _FIRST_UNPRIVILEGED else 1
        # Both rules match the port itself, so the larger range goes first.
        for ports in sorted((range(first, port), range(port + 1, 1 << 16)), key=len, reverse=True):
            if ports:
                match = f"{tunnels.protocol} sport {min(ports[0], port)}-{max(ports[-1], port)}"
                rules.append(f"{match} {target}:{ports[0]}-{ports[-1]}")
    return [f"{rule} fully-random" if fully_random else rule for rule in (*rules, statement)]
