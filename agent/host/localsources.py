"""nftables matches for the host's own packets, on kernels with and without the fib expression."""

from __future__ import annotations

from agent.net.model import NodeConfig


def local_sources(node: NodeConfig, version: int | None = None) -> list[str]:
    """Return alternative matches that only packets with one of the host's source addresses satisfy.

    Without fib, they cover only the gateway's and the transport IPs. The output hook alone proves nothing:
    IPVS sends forwarded packets through it. Pass ``version`` for a rule of one IP version.
    """
    if node.nft_fib:
        return ["fib saddr type local"]
    addresses = {ip for ip in (*node.gateway_ips, *node.transport_ips) if version in (None, ip.version)}
    return sorted(f"{'ip' if ip.version == 4 else 'ip6'} saddr {ip}" for ip in addresses)


def local_senders(node: NodeConfig, version: int | None = None) -> list[str]:
    """Like ``local_sources``, but cover the sockets of all host processes even without fib.

    Use this for NAT, not to bypass policies: a transparent proxy sends with its clients' addresses.
    """
    return local_sources(node, version) + ([] if node.nft_fib else ["meta skuid >= 0"])
