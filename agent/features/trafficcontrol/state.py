"""Store each Pod's TrafficControl in the bridge's external_ids, for a start without the Kubernetes API."""

from __future__ import annotations

import msgspec

from agent.datapath.ovs import commands
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.ports import TRAFFIC_CONTROL
from agent.features.trafficcontrol.objects import Action, Direction
from runtime import log

logger = log.get(__name__)


class Binding(msgspec.Struct, frozen=True):
    """The action for one Pod. ``ports`` names the target and any return port; none if one is unusable."""

    action: Action
    direction: Direction
    ports: tuple[str, ...]


class State(msgspec.Struct, frozen=True):
    bindings: dict[str, Binding] = {}  # by the name of the Pod's interface
    redirects: bool = False  # whether the cluster has a Redirect, which could select a new Pod


def load(bridge: OVSBridge) -> State:
    try:
        return msgspec.json.decode(bridge.external_ids.get(TRAFFIC_CONTROL, "{}"), type=State)
    except (msgspec.DecodeError, RecursionError) as error:
        logger.error(
            "Cannot read external_ids:%s of %s (%s); waiting for the Kubernetes API instead",
            TRAFFIC_CONTROL, bridge.name, error,
        )  # fmt: skip
        return State(redirects=True)


async def save(bridge: OVSBridge, state: State) -> None:
    """Store the state if it has changed. Raises DatabaseError."""
    text = None if state == State() else msgspec.json.encode(state, order="sorted").decode()
    if text != bridge.external_ids.get(TRAFFIC_CONTROL):
        await bridge.database.transact(commands.set_bridge_external_ids(bridge.name, {TRAFFIC_CONTROL: text}))
