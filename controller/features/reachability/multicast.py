"""Follow a packet to a multicast group. The policies of its receivers are not evaluated."""

from __future__ import annotations

from computation.reachability.rules import INGRESS
from controller.features.reachability.forwarding import Forwarding
from controller.features.reachability.paths import FixedCheck, Path


async def to_group(forwarding: Forwarding, path: Path, version: int) -> Path:
    path = await forwarding.leave(path)
    return path.check(FixedCheck(INGRESS, *await _delivery(forwarding, path.traffic.protocol, version)))


async def _delivery(forwarding: Forwarding, protocol: str | None, version: int) -> tuple[bool | None, str]:
    if protocol in ("TCP", "SCTP"):
        return False, f"{protocol} cannot connect to a multicast group: ask about UDP"
    if not forwarding.source.pod:
        return None, "it depends on the network, and on multicast.enable on each receiver's Node"
    if version == 6:
        return None, "it depends on the receiver: IPv6 multicast reaches only the sender's Node and its Pods"
    node = await forwarding.topology.node(forwarding.source.node)
    if not node.reported:
        return None, "it depends on multicast.enable, which the sender's Node has not reported"
    if not node.settings.multicast:
        return False, "multicast is not enabled on the sender's Node: set multicast.enable"
    return True, "the group's members receive it: IGMP rules decide which Pods may join, not ingress rules"
