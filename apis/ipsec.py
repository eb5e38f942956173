"""The names that agents and the controller use for IPsec certificates, as in Antrea v2.7."""

from __future__ import annotations

from typing import Final

SIGNER: Final = "antrea.io/antrea-agent-ipsec-tunnel"
USAGE: Final = "ipsec tunnel"
ORGANIZATION: Final = "antrea.io"
AUTHORITY: Final = "antrea-ipsec-ca"  # the Secret with the CA, and the ConfigMap that publishes it
AUTHORITY_KEY: Final = "ca.crt"  # of that ConfigMap
KEY_BITS: Final = 2048  # RSA, which is all that ovs-monitor-ipsec takes


def common_name(node: str) -> str:
    """Return a node's common name, within X.509's 64 characters. Peers check the full DNS name."""
    return node[:64]
