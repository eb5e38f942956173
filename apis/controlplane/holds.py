"""The messages with which agents and the controller keep policies enforced while Pods come and go.

The design is in controller/core/pods/README.md. A *version* is a Pod's resourceVersion in the Kubernetes API,
so it means the same to every replica.

With ``checkpoints=1``, an agent's protobuf watch carries a CHECKPOINT event after each batch. The agent then
opens a WebSocket on the watch's path, with one JSON document in each binary message.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from apis.envelope import watch_frame

PATH: Final = "/agentwatch"
PARAMETER: Final = "checkpoints"
MIN_VERSION: Final = "minPodVersion"  # a replica that has not reached this version responds with 503
CHECKPOINT: Final = "CHECKPOINT"  # the event type; its object is JSON

MAX_STUCK_NODES: Final = 64
MAX_CLAIMS: Final = 1024
MAX_ADDRESSES: Final = 512  # in one AddressQuery
MAX_LATE_NODES: Final = 2000  # for one Pod
MAX_REASSIGNED: Final = 2048  # addresses in one Checkpoint
BURST: Final = 5  # urgent acknowledgements that an agent may send without a pause
MAX_POSTPONEMENT: Final = 60  # seconds
MAX_AGENT_MESSAGE: Final = 1 << 20  # bytes
MAX_CONTROLLER_MESSAGE: Final = 16 << 20

Name = Annotated[str, msgspec.Meta(max_length=320)]
Address = Annotated[str, msgspec.Meta(max_length=45)]
PackedAddress = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
Port = Annotated[int, msgspec.Meta(ge=1, le=65535)]
Version = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


def version_of(resource_version: str) -> int:
    return int(resource_version) if resource_version.isdecimal() and len(resource_version) < 20 else 0


def acknowledgement_interval(nodes: int) -> float:
    """Return the least mean seconds between an agent's acknowledgements: 5,000 a second in the cluster."""
    return nodes / 5000


def routine_interval(nodes: int) -> float:
    """Return the seconds between those that no Pod waits for: 500 a second in the cluster."""
    return nodes / 500


def longest_wait(nodes: int) -> float:
    """Return the most seconds that a new Pod waits for other Nodes before it starts with holds."""
    return 2.0 + 2 * acknowledgement_interval(nodes)


class _Struct(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    pass


class Position(_Struct, frozen=True):
    """Says which changes of Pods the policies and groups reflect.

    All Pod events up to ``version`` are included. The Pods that ended up to ``settled`` have also left their
    groups, except on the Nodes in ``stuck``.
    """

    version: Version = 0
    settled: Version = 0
    stuck: Annotated[tuple[Name, ...], msgspec.Meta(max_length=MAX_STUCK_NODES)] = ()


class EndedPod(_Struct, frozen=True):
    """A Pod that is deleted or terminated in the API, but may still run. ``uid`` is empty if unknown."""

    namespace: str
    name: str
    uid: str
    ip: str


class Checkpoint(_Struct, frozen=True):
    """Ends a batch. ``ended`` has all Pods of the receiving Node that its agent must still disconnect.

    ``min_version`` is that of the newest Pod event. Unlike the version of a list, every replica reaches it.
    It is ``urgent`` if a new Pod may be waiting for the acknowledgement.

    ``reassigned`` has the addresses that Pods have taken or released in the batch, or in all batches that a
    resumed watch has missed. It is None if they are too many, or if the controller does not report them.

    ``postpone_reports`` is the seconds for which the agent should send no status or statistics, because many
    other agents are connecting.
    """

    position: Position = Position()
    min_version: int = 0
    ended: tuple[EndedPod, ...] = ()
    urgent: bool = False
    reassigned: tuple[PackedAddress, ...] | None = None
    postpone_reports: int = 0

    def frame(self) -> bytes:
        return watch_frame(CHECKPOINT, msgspec.json.encode(self))


# --- from the agent ---


class Acknowledgement(_Struct, frozen=True, tag=True):
    """The agent enforces this position. ``running`` has the addresses of ended Pods that are connected."""

    position: Position = Position()
    running: Annotated[tuple[Address, ...], msgspec.Meta(max_length=MAX_CLAIMS)] = ()


class Claim(_Struct, frozen=True):
    """A Pod's request to use addresses that other Nodes may not know yet."""

    container: Name
    namespace: Name
    name: Name
    ips: Annotated[tuple[Address, ...], msgspec.Meta(min_length=1, max_length=2)]
    version: Version = 0  # of the Pod with these addresses; 0 if the announcement has failed
    fresh: bool = False  # a controller has confirmed that no Node knows the addresses from an earlier Pod
    held: bool = False  # the Pod has started, and the agent enforces holds for it
    node_port_local: tuple[Port, Port] | None = None  # the agent's range, unless it is the default


class Claims(_Struct, frozen=True, tag=True):
    """All open claims of the Node. It replaces the previous message."""

    claims: Annotated[tuple[Claim, ...], msgspec.Meta(max_length=MAX_CLAIMS)] = ()


class AddressQuery(_Struct, frozen=True, tag=True):
    """Asks which of these free addresses are fresh. ``version`` is that of the agent's last announcement."""

    ips: Annotated[tuple[Address, ...], msgspec.Meta(max_length=MAX_ADDRESSES)] = ()
    version: Version = 0
    number: int = 0


# --- from the controller ---


class Ports(_Struct, frozen=True, array_like=True, order=True):
    protocol: str  # TCP, UDP or SCTP
    first: int
    last: int


class Hold(_Struct, frozen=True):
    """New connections that the Pod's own Node drops, because the late Node ``node`` could pass them wrongly.

    They go from the Pod to ``networks`` if ``outgoing``, and otherwise the other way. ``ports`` are
    destination ports; none means all traffic.
    """

    node: str
    outgoing: bool
    networks: tuple[str, ...]
    ports: tuple[Ports, ...] = ()


class Decision(_Struct, frozen=True, tag=True):
    """The response to a claim, sent again whenever it changes. Without holds, it closes the claim.

    ``refusal`` says why the Pod cannot start.
    """

    container: str
    version: int = 0  # the claim's
    holds: tuple[Hold, ...] = ()
    refusal: str = ""


class FreshAddresses(_Struct, frozen=True, tag=True):
    """The response to the AddressQuery with this number."""

    ips: tuple[str, ...] = ()
    number: int = 0


FromAgent = Acknowledgement | Claims | AddressQuery
FromController = Decision | FreshAddresses
