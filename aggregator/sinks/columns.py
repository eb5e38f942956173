"""Which fields of a record each sink writes, in the order of Antrea v2.7: its CSV files have no header."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Any

from apis.flow.query import KEPT
from apis.flow.record import Flow

FIELDS = {field.encode_name: field.name for field in KEPT}
PLACES = {column: Flow.__struct_fields__.index(field) for column, field in FIELDS.items()}

_NODES = ("FromSourceNode", "FromDestinationNode")
_TIMES = ["flowStartSeconds", "flowEndSeconds"]
_TUPLE = [
    "sourceIP",
    "destinationIP",
    "sourceTransportPort",
    "destinationTransportPort",
    "protocolIdentifier",
]
_COUNTS = [
    f"{unit}{kind}Count"
    for units in (("packet", "octet"), ("reversePacket", "reverseOctet"))
    for kind in ("Total", "Delta")
    for unit in units
]
_KUBERNETES = [
    *(end + what for end in ("source", "destination") for what in ("PodName", "PodNamespace", "NodeName")),
    *(f"destination{what}" for what in ("ClusterIP", "ServiceIP", "ServicePort", "ServicePortName")),
    *(
        f"{side}NetworkPolicy{what}"
        for side in ("ingress", "egress")
        for what in ("Name", "Namespace", "RuleName", "RuleAction", "Type")
    ),
]
_THROUGHPUT = ("throughput", "reverseThroughput")

EGRESS = ["egressName", "egressIP", "egressNodeName"]
LOG = [*_TIMES, *_TUPLE, *_KUBERNETES, *EGRESS]
# In S3 the time of queuing follows, then EGRESS.
S3 = [
    *_TIMES,
    *(f"flowEndSeconds{node}" for node in _NODES),
    "flowEndReason",
    *_TUPLE,
    *_COUNTS,
    *_KUBERNETES,
    *("tcpState", "flowType", "sourcePodLabels", "destinationPodLabels"),
    *_THROUGHPUT,
    *(name + node for name in _THROUGHPUT for node in _NODES),
    "clusterUUID",
]
CLICKHOUSE = [
    *(name for name in S3 if name != "destinationServiceIP"),
    *EGRESS,
    "appProtocolName",
    "httpVals",
]


def getter(columns: Iterable[str]) -> Callable[[Flow], tuple[Any, ...]]:
    return attrgetter(*(FIELDS[name] for name in columns))
