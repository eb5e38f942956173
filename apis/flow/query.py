"""A question about flows, as ``antctl flows`` asks it of the aggregator, and the answer."""

from __future__ import annotations

from urllib.parse import quote

import msgspec

from apis.flow.record import Flow
from apis.flow.words import POLICY_TYPES

GROUP = "flow.antrea.io"
VERSION = "v1alpha1"
MAX_LIMIT = 10_000
TOP = ("bytes", "packets", "connections")
# The fields that are stored: what each of the two nodes has counted is for collectors alone.
KEPT = tuple(field for field in msgspec.structs.fields(Flow) if "_count_from_" not in field.name)


class FlowQuery(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """All conditions hold at once; an empty one holds for every flow."""

    namespace: str = ""  # of either end
    source: str = ""  # namespace/pod (a * at the end for any rest), an address, a CIDR, or "outside"
    destination: str = ""  # the same, or service/namespace/name
    denied: bool = False
    allowed: bool = False
    policy: str = ""  # [kind:][namespace/]name
    isolation: bool = False  # with ``policy``: also what was dropped for want of a rule, whatever it names
    egress: str = ""
    since: int = 0  # seconds before now
    top: str = ""  # one of TOP: sums, the largest first; else the newest records, the newest last
    limit: int = 100

    def named_policy(self) -> tuple[str, str]:
        """Namespace and name."""
        namespace, _, name = self.policy.rpartition(":")[2].rpartition("/")
        return namespace, name

    def policy_type(self) -> int | None:
        """Of the kind before the policy's name, as sentences have it; None without one. Raises ValueError."""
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
        """The Namespace is a part of it, so that a Role there is enough."""
        place = f"/namespaces/{quote(self.namespace, safe='')}" if self.namespace else ""
        return f"/apis/{GROUP}/{VERSION}{place}/flows"

    def parameters(self) -> dict[str, str]:
        given = msgspec.to_builtins(self)
        given.pop("namespace", None)
        return {key: "true" if value is True else str(value) for key, value in given.items()}


class FlowSum(Flow):
    """What two ends exchanged on one port under the same policies: their last record, without a source port,
    and with the sums in totals and deltas. In a record that is no sum ``connections`` is 0."""

    connections: int = 0


class Position(msgspec.Struct, rename="camel"):
    resource_version: str = ""  # a watch from here has the records that came later


class FlowList(msgspec.Struct):
    metadata: Position
    items: list[FlowSum]
    more: bool = False  # the limit has left some out
    problem: str = ""  # why recent flows may be missing


def unserved(status: int, message: str) -> str:
    """What it means for the user that the Kubernetes API answers a question about flows so."""
    if status == 404:
        return (
            "no flow aggregator is installed in this cluster, so no flows are kept: "
            "docs/flows.md says how to install one (in a lab: antrea-lab up --flows)"
        )
    if status == 403:
        return f"{message}: with rights in one Namespace only, name it (--namespace)"
    if status == 503 and "flow store" not in message:
        return f"the flow aggregator does not answer (yet): see `kubectl get apiservice {VERSION}.{GROUP}`"
    return message
