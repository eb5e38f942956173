"""What has to exist on an external node before anything else: the bridge. No packet passes it yet."""

from __future__ import annotations

import asyncio
import os
from ipaddress import ip_address

from agent.config import Settings
from agent.externalnode.devices import UPLINK
from agent.localapi.waiting import Waiting
from agent.model import NodeConfig
from agent.nodes.prepare import has_meters
from agent.ovs.bridge import OVSBridge
from agent.ovs.database import DatabaseError
from agent.pipeline.registers import VIRTUAL_MAC
from runtime.backoff import Backoff


async def prepare_machine(settings: Settings, bridge: OVSBridge, waiting: Waiting) -> NodeConfig:
    """As soon as Open vSwitch is ready. The uplink has the gateway's part: everybody else is behind it."""
    backoff = Backoff(initial=0.2, maximum=5.0)
    while True:
        try:
            await bridge.ensure()
            break
        except (DatabaseError, TimeoutError) as error:
            await waiting.say(str(error) or "Open vSwitch does not answer")
            await asyncio.sleep(backoff.next())
    waiting.end()
    return NodeConfig(
        name=f"{settings.config.external_node.namespace}/{settings.node_name}",
        external=True,
        transport_ips=(),
        pod_cidrs=(),
        gateway_name=UPLINK.port,
        gateway_mac=VIRTUAL_MAC,
        gateway_ips=(ip_address("0.0.0.0"), ip_address("::")),  # policies hold in both families
        gateway_ofport=UPLINK.ofport,
        tunnel_ofport=0,
        userspace_datapath=bridge.userspace,
        meters=bridge.userspace or has_meters(os.uname().release),
    )
