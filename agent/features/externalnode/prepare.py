"""Create an external node's bridge at startup, before any traffic is redirected to it."""

from __future__ import annotations

import asyncio
import os
from ipaddress import ip_address

from agent.config import Settings
from agent.core.api.startup_status import StartupStatus
from agent.core.nodes.prepare import has_meters
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.pipeline.registers import VIRTUAL_MAC
from agent.features.externalnode.devices import UPLINK
from agent.net.model import NodeConfig
from runtime.backoff import Backoff


async def prepare_machine(settings: Settings, bridge: OVSBridge, waiting: StartupStatus) -> NodeConfig:
    """Wait for OVS, create the bridge and return the NodeConfig. The uplink acts as the gateway port."""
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
