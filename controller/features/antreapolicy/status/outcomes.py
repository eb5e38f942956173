"""Compute the status of tiered policies and groups. Antrea's own kinds use Antrea v2.7's messages.

A policy's status counts the Nodes that have realized its current generation. A policy applied to a Group with
Pods in other Namespaces is reported as not realizable. Policies of policy.networking.k8s.io have only
conditions. A group's status reports whether its members are computed.

A label changes no generation, but it starts a quarantine. So a policy that ends connections does not count a
Node that is late in confirming changes of Pods. For all policies, each outage would cause too many writes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from apis.antrea.groups import Group, GroupStatus
from apis.antrea.policies import AntreaPolicy, PolicyStatus
from apis.controlplane.records import NativePolicyRecord
from apis.kubernetes.clusterpolicies import ClusterPolicy, Status
from apis.kubernetes.meta import Condition
from apis.record import Change
from client.resources import (
    ADMIN_NETWORK_POLICIES,
    BASELINE_ADMIN_NETWORK_POLICIES,
    CLUSTER_GROUPS,
    CLUSTER_NETWORK_POLICIES,
    CLUSTER_POLICIES,
    GROUPS,
    POLICIES,
    Resource,
)
from computation.errors import MalformedObject
from controller.core.informers.inputs import Key
from controller.core.status.realization import Realization, Summary
from controller.core.status.writer import Statuses, Target, condition
from controller.features.antreapolicy.status.clustersets import waiting
from controller.features.antreapolicy.status.peers import mixed_peers
from controller.features.antreapolicy.status.staging import invalid_open_connections, staged
from runtime.workqueue import ReconcileLoop

LONGEST: Final = 256  # characters of a message that names nodes
RECHECK: Final = 3.0  # seconds between checks for such Nodes
_NESTED: Final = (
    "The childGroups of this {kind} must not have childGroups of their own. Its members cannot be computed "
    "and it is not realized: fix its definition, or the definition of one of its childGroups."
)
_INVALID: Final = "The affected rules allow nothing until the field is corrected."
# By the type in a policy's sourceRef.
_RESOURCES: Final[Mapping[str, Resource]] = {
    "AntreaClusterNetworkPolicy": CLUSTER_POLICIES,
    "AntreaNetworkPolicy": POLICIES,
    "K8sClusterNetworkPolicy": CLUSTER_NETWORK_POLICIES,
    "AdminNetworkPolicy": ADMIN_NETWORK_POLICIES,
    "BaselineAdminNetworkPolicy": BASELINE_ADMIN_NETWORK_POLICIES,
}


class _Object(NamedTuple):
    """A watched policy. Its computed record arrives at the end of the batch."""

    target: Target
    staged: bool
    remarks: tuple[Condition, ...]  # conditions that depend only on the object
    fault: MalformedObject | None


class Outcomes:
    def __init__(
        self,
        statuses: Statuses,
        realization: Realization,
        stretched: bool = False,
        multicluster: bool = False,
        is_overdue: Callable[[str], bool] = lambda _: False,
    ) -> None:
        self._is_overdue = is_overdue
        self._ending: set[str] = set()  # uids of the enforced policies that end connections
        self.recheck = ReconcileLoop("quarantine-status", self._recheck, resync=RECHECK)
        self._multicluster = multicluster
        self._stretched = stretched
        self._statuses = statuses
        self._realization = realization
        self._records: dict[str, NativePolicyRecord] = {}  # by uid
        self._objects: dict[str, _Object] = {}  # by uid
        self._uids: dict[Target, str] = {}

    # --- policies ---

    def policy_seen(
        self, key: Key, policy: AntreaPolicy | None, fault: MalformedObject | None = None
    ) -> None:
        """Record an update or deletion (None) of an Antrea-native policy."""
        self._seen(Target(POLICIES if key[0] else CLUSTER_POLICIES, *key), policy, fault)

    def cluster_policy_seen(
        self,
        kind: type[ClusterPolicy],
        name: str,
        policy: ClusterPolicy | None,
        fault: MalformedObject | None = None,
    ) -> None:
        self._seen(Target(_RESOURCES[kind.reference], "", name), policy, fault)

    def _seen(
        self, target: Target, policy: AntreaPolicy | ClusterPolicy | None, fault: MalformedObject | None
    ) -> None:
        previous = self._uids.pop(target, "")  # the policy may have been recreated
        self._objects.pop(previous, None)
        self._ending.discard(previous)
        if policy is None:
            self._statuses.forget(target)
            return
        meta = policy.metadata
        found = [staged(meta), invalid_open_connections(meta)]
        if isinstance(policy, AntreaPolicy):
            found = [waiting(policy, self._stretched, self._multicluster), mixed_peers(policy), *found]
        self._uids[target] = meta.uid
        if meta.ends_connections and not meta.staged:
            self._ending.add(meta.uid)
        self._objects[meta.uid] = _Object(target, meta.staged, tuple(filter(None, found)), fault)
        self._statuses.seen(target, policy.status, meta.resource_version)
        self.reported(meta.uid)  # another client may have written the status

    def published(self, changes: Iterable[Change]) -> None:
        for change in changes:
            if isinstance(change.new, NativePolicyRecord):
                self._records[change.new.uid] = change.new
                self.reported(change.new.uid)
            elif isinstance(change.old, NativePolicyRecord):
                self._records.pop(change.old.uid, None)

    def reported(self, uid: str) -> None:
        """Schedule a status update for the policy."""
        known = self._objects.get(uid)
        if known is not None and uid in self._records:
            self._statuses.due(known.target, lambda: self._policy_status(uid))

    async def _recheck(self) -> None:
        for uid in self._ending:
            self.reported(uid)

    def _policy_status(self, uid: str) -> PolicyStatus | Status | None:
        record, known = self._records.get(uid), self._objects.get(uid)
        if record is None or known is None or known.staged != (record.generation < 0):
            return None  # deleted, or requeued when its next record is published
        late = frozenset(filter(self._is_overdue, record.span if uid in self._ending else ()))
        summary = self._realization.summary(uid, record.span, record.generation, late)
        others, generation = known.remarks, abs(record.generation)  # negative while staged
        is_antrea = record.source.type in ("AntreaClusterNetworkPolicy", "AntreaNetworkPolicy")
        if known.fault is not None:
            text = f"{known.fault.field}: {known.fault.problem[:LONGEST]}. {_INVALID}"
            if not is_antrea:
                return Status(
                    (Condition("Realized", "False", None, "InvalidSpec", text, generation), *others)
                )
            invalid = condition("Realizable", False, "InvalidSpec", text)
            return PolicyStatus("Failed", generation, summary.current, summary.desired, (invalid, *others))
        if not is_antrea:
            return Status((self._realized(record, summary), *others))
        if record.barred_by:
            problem = f"Group {record.barred_by} with Pods in other Namespaces can not be used as AppliedTo"
            realizable = condition("Realizable", False, "NetworkPolicyAppliedToUnsupportedGroup", problem)
            return PolicyStatus("Pending", generation, 0, 0, (realizable, *others))
        conditions = [condition("Realizable", True)]
        if summary.failed:
            reason = "NetworkPolicyRealizationFailedOnNode"
            conditions.append(condition("RealizationFailure", True, reason, self._failures(record)))
        return PolicyStatus(
            summary.phase, generation, summary.current, summary.desired, (*conditions, *others)
        )

    def _failures(self, record: NativePolicyRecord) -> str:
        reports = self._realization.of(record.uid)
        failures = [
            f'"{node}":"{reports[node].message}"'
            for node in sorted(record.span & reports.keys())
            if reports[node].failed and reports[node].generation == record.generation
        ]
        text = f"Failed Nodes count {len(failures)}: {', '.join(failures)}"
        return text if len(text) <= LONGEST else text[:LONGEST] + "..."

    def _realized(self, record: NativePolicyRecord, summary: Summary) -> Condition:
        """Return the Realized condition for policy.networking.k8s.io, which does not prescribe any."""
        state = "Staged" if record.generation < 0 else "In force"
        text = f"{state} on {summary.current} of {summary.desired} Nodes"
        if summary.failed:
            text += f". {self._failures(record)}"
        return Condition(
            "Realized",
            "True" if summary.phase == "Realized" else "False",
            None,
            summary.phase,
            text,
            abs(record.generation),
        )

    # --- groups ---

    def group_seen(self, key: Key, group: Group | None) -> None:
        if group is None:
            self._statuses.forget(_group(key))
        else:
            self._statuses.seen(_group(key), group.status, group.metadata.resource_version)

    def group_computed(self, key: Key, computed: bool | None) -> None:
        """Schedule a group's status update. ``computed`` is None if its children are nested too deeply."""
        target = _group(key)
        self._statuses.due(target, lambda: self._group_status(target, computed))

    def _group_status(self, target: Target, computed: bool | None) -> GroupStatus | None:
        kind = "GroupMembersComputed"
        if computed is None:
            message = _NESTED.format(kind="Group" if target.namespace else "ClusterGroup")
            return GroupStatus((condition(kind, False, "ChildGroupsNestingExceeded", message),))
        if not computed:  # children are missing; write only to clear a nesting error
            present = self._statuses.present(target)
            if present is None or not any(each.reason for each in present.conditions or ()):
                return None
        return GroupStatus((condition(kind, computed),))


def _group(key: Key) -> Target:
    return Target(GROUPS if key[0] else CLUSTER_GROUPS, *key)
