"""Generate the seeded sequence of faults."""

from __future__ import annotations

import enum
import random
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass

NODES = ("node-1", "node-2", "node-3")
AGENTS = tuple(f"{node}/antrea-agent" for node in NODES)
CONTROLLERS = ("antrea-controller", "antrea-controller-1")
AGGREGATOR = "flow-aggregator"
PEER = "cluster-2"
# A restart would hide a leak, so these processes get only the faults that they survive.
LONG_LIVED = (AGENTS[0], "node-1/ovs-vswitchd", CONTROLLERS[1], AGGREGATOR)

TARGETS: dict[str, tuple[str, ...]] = {
    "kill": (*AGENTS[1:], CONTROLLERS[0], "api", "node-2/ovsdb-server", "node-3/antrea-bgp"),
    "stop": (*AGENTS[1:], CONTROLLERS[0], "api"),
    "freeze": (*AGENTS, *CONTROLLERS, AGGREGATOR, "api"),
    "cut-underlay": NODES,
    "cut-management": NODES,
    "cut-api": CONTROLLERS,
    "full-disk": (*NODES[1:], AGGREGATOR),
    "clock-jump": (*AGENTS, *CONTROLLERS, AGGREGATOR),
    "ovs-gone": NODES[1:],
    "flush-nftables": NODES,
    "rollback": (*AGENTS[1:], CONTROLLERS[0]),
    "power-off": NODES[1:],
    "reboot": NODES[1:],
    "change-address": NODES[1:],
    "reregister": NODES[1:],
    "reregister-quickly": NODES[1:],
    "cordon": NODES,
    "drain": NODES[1:],
    "stop-multicluster": ("antrea-mc-leader", "antrea-mc-member"),
    "partition": (PEER,),
}
SINGLE_CLUSTER_KINDS = tuple(kind for kind in TARGETS if kind not in ("stop-multicluster", "partition"))
REGISTRATIONS = {"reregister", "reregister-quickly"}
NODE_CHANGES = {"reboot", "change-address", *REGISTRATIONS}
CLOCK_OFFSETS = (-86_400, -3_600, -90, 90, 3_600, 86_400)
# The last two outlast the product's timeouts of one minute and of three minutes.
DURATIONS = (*(2, 5, 10, 20) * 4, 75, 75, 200)


class Mode(enum.StrEnum):
    """Selects among the features that one lab cannot combine."""

    DEFAULT = "default"
    NO_ENCAP = "no-encap"
    BRIDGING = "bridging"
    MULTICLUSTER = "multicluster"

    @property
    def kinds(self) -> tuple[str, ...]:
        return tuple(TARGETS) if self is Mode.MULTICLUSTER else SINGLE_CLUSTER_KINDS

    def has_targets_of(self, episode: Episode) -> bool:
        """A ClusterSet lab runs no BGP speakers."""
        return self is not Mode.MULTICLUSTER or not any("bgp" in fault.target for fault in episode.faults)


@dataclass(frozen=True)
class Fault:
    kind: str
    target: str  # a node or a lab process
    offset: int = 0  # seconds, for a clock jump

    @property
    def host(self) -> str:
        """The node of the target, or the target itself if it is on no node."""
        return self.target.partition("/")[0]

    @property
    def replaces_pods(self) -> bool:
        return self.kind in ("reboot", "drain", *REGISTRATIONS)

    def __str__(self) -> str:
        return f"{self.kind}:{self.target}" + (f":{self.offset}" if self.offset else "")

    @classmethod
    def parse(cls, text: str) -> Fault:
        """Parse the form that ``str`` returns. Raises ValueError."""
        kind, _, rest = text.partition(":")
        target, _, offset = rest.partition(":")
        if kind not in TARGETS:
            raise ValueError(f"the fault {kind!r} is unknown; choose from {', '.join(TARGETS)}")
        if target not in TARGETS[kind]:
            raise ValueError(f"{kind} has no target {target!r}; choose from {', '.join(TARGETS[kind])}")
        if kind == "clock-jump" and not re.fullmatch(r"[+-]?[1-9]\d*", offset):
            raise ValueError(f"{kind} needs an offset in whole seconds, such as {kind}:{target}:-90")
        if kind != "clock-jump" and offset:
            raise ValueError(f"{kind} takes no offset; put a duration after @")
        return cls(kind, target, int(offset or 0))


@dataclass(frozen=True)
class Episode:
    """Faults that begin in order, last for ``seconds``, and end in reverse order."""

    faults: tuple[Fault, ...]
    seconds: int = 8

    def __str__(self) -> str:
        return f"{','.join(map(str, self.faults))}@{self.seconds}"

    @property
    def unaffected_nodes(self) -> list[str]:
        """The nodes that must apply changes during the faults. They need the API and one controller."""
        down = {fault.target for fault in self.faults if fault.kind in ("stop", "freeze", "cut-api")}
        if "api" in down or down.issuperset(CONTROLLERS):
            return []
        harmless = ("clock-jump", "cordon", "flush-nftables")
        affected = {fault.host for fault in self.faults if fault.kind not in harmless}
        return [node for node in NODES if node not in affected]

    @classmethod
    def parse(cls, text: str) -> Episode:
        """Parse the form that ``str`` returns. Raises ValueError."""
        faults, _, seconds = text.partition("@")
        if seconds and not seconds.isdecimal():
            raise ValueError(f"the duration after @ must be 0 or more whole seconds, not {seconds!r}")
        return cls(tuple(map(Fault.parse, faults.split(","))), int(seconds or cls.seconds))


def can_overlap(first: Fault, second: Fault) -> bool:
    """Return whether ``second`` can begin and end without ending ``first``."""
    kinds = {first.kind, second.kind}
    if second.kind == "rollback":  # it waits for the older version to serve, which needs a healthy cluster
        return False
    if first.kind == "rollback" and second.kind in ("cut-api", *NODE_CHANGES):
        return False  # the older version does not handle these
    if first.target == "api" and second.kind in ("change-address", "cordon", "drain", *REGISTRATIONS):
        return False
    if first.host != second.host:
        return True
    if second.kind in NODE_CHANGES:
        return first.kind == "drain" or (first.target in AGENTS and second.kind != "reboot")
    same_process = first.target == second.target and kinds <= {"kill", "stop", "freeze"}
    return len(kinds) == 2 and "power-off" not in kinds and not same_process


def episodes(seed: int, kinds: Collection[str] = SINGLE_CLUSTER_KINDS) -> Iterator[Episode]:
    """Yield episodes forever. Each round has every kind once; about half get a second fault."""
    generator = random.Random(seed)
    ordered = sorted(kinds)

    def draw(kind: str) -> Fault:
        offset = generator.choice(CLOCK_OFFSETS) if kind == "clock-jump" else 0
        return Fault(kind, generator.choice(TARGETS[kind]), offset)

    while True:
        for kind in generator.sample(ordered, len(ordered)):
            first, second = draw(kind), draw(generator.choice(ordered))
            both = generator.random() < 0.6 and can_overlap(first, second)
            yield Episode((first, second) if both else (first,), generator.choice(DURATIONS))
