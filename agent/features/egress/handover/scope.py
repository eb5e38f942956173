"""Limit imported state to connections that an Egress could have created.

Established connections skip policies, so an entry that leads to a Pod or a Node is never accepted.
"""

from __future__ import annotations

import socket

from agent.features.egress.handover.protocol import Binding
from agent.features.egress.reserved_ips import AddressIndex


class Scope(AddressIndex):
    def allows(self, binding: Binding) -> bool:
        """Return whether this is a TCP or UDP connection from a Pod to an address outside the cluster."""
        return (
            binding.protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP)
            and len(binding.source) == len(binding.destination) == len(binding.egress_ip)
            and self.node_of_pod(binding.source) is not None
            and self.node_of_pod(binding.destination) is None
            and binding.destination not in self.node_ips
            and binding.destination != binding.egress_ip
        )
