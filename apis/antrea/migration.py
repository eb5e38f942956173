"""The data that antctl gives to Nodes while it installs antrea-py or replaces another network plugin."""

from __future__ import annotations

import enum
from typing import Final

import msgspec

LABEL: Final = "node.antrea.io/migration"  # a Stage; absent on a Node that only the previous plugin has used
# An annotation: the previous plugin keeps routes to all Nodes' Pods on this Node.
SHARED_ROUTES: Final = "node.antrea.io/migration-shared-routes"


class Stage(enum.StrEnum):
    """How far a Node has moved. A rollback passes through the stages in reverse."""

    PREVIOUS = "previous"  # the previous plugin runs, but the Node may be cordoned or refuse new Pods
    STOPPED = "stopped"  # neither plugin runs
    STARTING = "starting"  # the agent runs, but may not be ready
    CHECKING = "checking"  # the agent has been ready, but the Node may be cordoned or refuse new Pods
    MOVED = "moved"


WITH_AGENT: Final = (Stage.STARTING, Stage.CHECKING, Stage.MOVED)
WITH_TUNNELS: Final = (Stage.CHECKING, Stage.MOVED)  # other agents may send packets to this Node's agent


class ClusterNetwork(msgspec.Struct, frozen=True, rename="camel"):
    """The address ranges that no network of a host may overlap, except on the previous plugin's devices."""

    pod_ranges: tuple[str, ...] = ()
    service_ranges: tuple[str, ...] = ()
    plugin: str = ""  # its known devices are exempt
    devices: tuple[str, ...] = ()  # further ones, which the user has named
