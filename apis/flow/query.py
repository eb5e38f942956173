"""The query that ``antctl flows`` sends to the aggregator, and its response."""

from __future__ import annotations

from urllib.parse import quote

import msgspec

from apis.flow.record import Flow
from apis.flow.words import POLICY_TYPES
from apis.kubernetes.meta import VersionMeta

GROUP = "flow.antrea.io"
VERSION = "v1alpha1"
INFOS, INFO_NAME = "flowaggregatorinfos", "flow-aggregator"  # the resource with the health findings
MAX_LIMIT = 10_000
HIDDEN = "(hidden)"  # replaces the name of a Pod or policy that the reader may not see
QUERY_VERSION = 3
_FIRST_VERSION = {"port": 2, "protocol": 2, "labels": 2, "exclude": 2, "outcome": 3}  # that has each filter
TOP = ("bytes", "packets", "connections")
# The fields that are stored: what each of the two nodes has counted is for collectors alone.
KEPT = tuple(field for field in msgspec.structs.fields(Flow) if "_count_from_" not in field.name)


class FlowQuery(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A filter on flows. All conditions must hold, and an empty one matches every flow."""

    namespace: str = ""  # of either end
    source: str = ""  # namespace/pod (a * at the end for any rest), an address, a CIDR, or "outside"
    destination: str = ""  # the same, service/namespace/name, or a domain name such as *.example.com
    denied: bool = False
    allowed: bool = False
    policy: str = ""  # [kind:][namespace/]name
    isolation: bool = False  # with ``policy``: also what was dropped for want of a rule, whatever it names
    egress: str = ""
    since: int = 0  # seconds before now
    top: str = ""  # one of TOP: sums, the largest first; else the newest records, the newest last
    limit: int = 100
    port: str = ""  # comma-separated: 80, 8000-8080 or 53/udp, of the destination or its Service
    protocol: str = ""  # comma-separated names or numbers
    labels: str = ""  # a label selector that either Pod matches
    exclude: str = ""  # comma-separated: dns, ports, protocols, or values as for ``destination``
    workloads: bool = False  # with ``top``: sum up replicas that have equal labels
    outcome: str = ""  # comma-separated, from apis.flow.outcome.OUTCOMES

    def named_policy(self) -> tuple[str, str]:
        """The Namespace and name in the policy filter."""
        namespace, _, name = self.policy.rpartition(":")[2].rpartition("/")
        return namespace, name

    def policy_type(self) -> int | None:
        """The policy type from the filter's kind prefix, or None if it has none. Raises ValueError."""
        kind = self.policy.rpartition(":")[0]
        for number, name in POLICY_TYPES.items():
            if name.lower() == kind.lower():
                return number
        if kind:
            raise ValueError(
                f"{kind!r} is no kind of policy: write one of {', '.join(POLICY_TYPES.values())}"
            )
        return None

    def path(self) -> str:
        """The request path. It includes the Namespace, so that a Role there is enough."""
        place = f"/namespaces/{quote(self.namespace, safe='')}" if self.namespace else ""
        return f"/apis/{GROUP}/{VERSION}{place}/flows"

    def parameters(self) -> dict[str, str]:
        given = msgspec.to_builtins(self)
        given.pop("namespace", None)
        return {key: "true" if value is True else str(value) for key, value in given.items()}


class FlowSum(Flow):
    """The summed traffic between two endpoints for one port, one domain name and the same policies.

    It is their last record, without a source port and with summed counters. ``connections`` is 0 in a plain
    record. Connections that were not established have a sum for each outcome.
    """

    connections: int = 0

    def __post_init__(self) -> None:
        """Accept the positional arguments of 0.2.0, which has no domain name before ``connections``."""
        given: object = self.destination_domain_name
        if isinstance(given, int):
            self.destination_domain_name, self.connections = "", given


class FlowList(msgspec.Struct):
    metadata: VersionMeta  # a watch from this version has the records that came later
    items: list[FlowSum]
    more: bool = False  # the limit has left some out
    problem: str = ""  # why recent flows may be missing
    query_version: int = msgspec.field(default=1, name="queryVersion")

    def unsupported(self, query: FlowQuery) -> str:
        """Return an error message if an older aggregator has ignored one of the query's filters."""
        for name, version in _FIRST_VERSION.items():
            if getattr(query, name) and self.query_version < version:
                return f"the flow aggregator is too old for the filter {name!r}: upgrade it"
        return ""

    @property
    def has_outcomes(self) -> bool:
        return self.query_version >= _FIRST_VERSION["outcome"]


def unserved(status: int, message: str) -> str:
    """Return the message for the user when the Kubernetes API fails a flow query with this status."""
    if status == 404:
        return (
            "no flow aggregator is installed in this cluster, so no flows are kept: "
            "docs/tasks/flows.md says how to install one (in a lab: antrea-lab up --flows)"
        )
    if status == 403:
        return f"{message}: with rights in one Namespace only, name it (--namespace)"
    if status == 503 and "flow store" not in message:
        return f"the flow aggregator does not answer (yet): see `kubectl get apiservice {VERSION}.{GROUP}`"
    return message
