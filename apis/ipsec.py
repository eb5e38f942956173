"""What agents and controller agree on about certificates for IPsec (the names of Antrea v2.7)."""

from __future__ import annotations

from typing import Final

SIGNER: Final = "antrea.io/antrea-agent-ipsec-tunnel"
USAGE: Final = "ipsec tunnel"
ORGANIZATION: Final = "antrea.io"
AUTHORITY: Final = "antrea-ipsec-ca"  # the Secret with the CA, and the ConfigMap that publishes it
AUTHORITY_KEY: Final = "ca.crt"  # of that ConfigMap
KEY_BITS: Final = 2048  # RSA, which is all that ovs-monitor-ipsec takes


def common_name(node: str) -> str:
    """X.509 allows 64 characters. Peers go by the DNS name, which is whole."""
    return node[:64]
