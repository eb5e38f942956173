"""The reasons why a port cannot use AF_XDP, each with its remedy."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

from agent.datapath.ovs.ports import AF_XDP
from agent.features.afxdp.requests import ANNOTATION

OLDEST_OVS = (3, 1)  # the first whose polling thread can sleep
MAX_MTU = 3500  # a frame must fit into a page of 4 KiB, with the kernel's headroom and metadata


class Obstacle(NamedTuple):
    reason: str  # a clause
    remedy: str  # whole sentences


INVALID_VALUE = Obstacle(f'the annotation {ANNOTATION} is neither "true" nor "false"', "Correct its value.")
HOST_NETWORK = Obstacle("it uses the host's network", f"Remove the annotation {ANNOTATION}.")
MODE_OFF = Obstacle(
    "the Node does not run with ovsAcceleration: afxdp",
    f"Set that in the agent's configuration, or remove the annotation {ANNOTATION}.",
)


def limit_reached(limit: int) -> Obstacle:
    return Obstacle(
        f"the Node has reached its limit, afxdpMaxPods: {limit}",
        "Raise the limit, move the Pod to another Node, or wait until another Pod releases its port.",
    )


def foreign_program(device: str) -> Obstacle:
    return Obstacle(
        f"another XDP program is attached to {device}, and Open vSwitch would delete it",
        "Detach that program.",
    )


def lost_program(device: str) -> Obstacle:
    return Obstacle(
        f"another process has detached or replaced the XDP program of {device}",
        "Keep other XDP tools away from that device.",
    )


def refused(error: str) -> Obstacle:
    return Obstacle(
        f"Open vSwitch or the kernel refused it ({error})",
        "The log of ovs-vswitchd has the cause. It needs a kernel with CONFIG_XDP_SOCKETS, the capability "
        "SYS_ADMIN and free memory. Correct the cause, and restart the Node's antrea-ovs Pod.",
    )


def release_of(version: str) -> tuple[int, ...]:
    """Return the major and minor number in a version string, or () if it has none."""
    found = re.search(r"(\d+)\.(\d+)", version)
    return tuple(map(int, found.groups())) if found else ()


def of_ovs(version: str, interface_types: Collection[str]) -> Obstacle | None:
    """Check the version of ovs-vswitchd, and the types of interface that it was built with."""
    remedy = "Use the Open vSwitch of Antrea's image."
    if release_of(version) < OLDEST_OVS:
        oldest = ".".join(map(str, OLDEST_OVS))
        return Obstacle(f"it needs Open vSwitch {oldest} or newer, and the Node runs {version}", remedy)
    if AF_XDP not in interface_types:
        return Obstacle(f"the Node's Open vSwitch {version} was built without AF_XDP", remedy)
    return None


def of_mtus(mtus: Mapping[str, int]) -> Obstacle | None:
    """Check the MTUs of all devices that send through Open vSwitch.

    One large device rules out all AF_XDP ports, because OVS copies a frame into a port's buffer without
    checking its size.
    """
    large = [name for name, mtu in mtus.items() if mtu > MAX_MTU]
    if not large:
        return None
    return Obstacle(
        f"AF_XDP allows an MTU of at most {MAX_MTU} on all of the Node's ports, and {large[0]} has "
        f"{mtus[large[0]]}",
        "Lower the MTU of the Node's interface or defaultMTU and recreate the Pods that have the larger one, "
        "or use ovsAcceleration: segmentationOffload.",
    )
