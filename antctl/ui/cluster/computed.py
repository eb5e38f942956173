"""Run the controller's policy computation locally, in one thread, on the objects that the user can read."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple, TypeVar

from antctl.repository import state
from antctl.repository.kinds import KINDS, NAMESPACES, PODS, TIERS, Kind
from antctl.ui.cluster.watches import Key, Watched
from apis.antrea.tiers import BUILT_IN, Tier, TierSpec
from apis.controlplane.records import AppliedToGroupRecord, PolicyRecord
from apis.controlplane.v1beta2_pb2 import AppliedToGroup, GroupMember, NetworkPolicy
from apis.kubernetes.core import Namespace, NamespaceMeta
from apis.kubernetes.meta import ObjectMeta
from apis.record import Media
from computation.errors import MalformedObject
from computation.graph import Graph
from computation.reachability.state import State

T = TypeVar("T")
Objects = dict[Kind, dict[Key, Any]]

_DELETE: dict[str, Callable[..., None]] = {
    "Service": Graph.delete_service,
    "Pod": Graph.delete_pod,
    "ExternalEntity": Graph.delete_external_entity,
    "Group": Graph.delete_group,
    "NetworkPolicy": Graph.delete_network_policy,
    "AntreaPolicy": Graph.delete_antrea_policy,
}
_DELETE_BY_NAME = {"Namespace": Graph.delete_namespace, "Node": Graph.delete_node, "Tier": Graph.delete_tier}


class Reach(NamedTuple):
    """A policy's targets, and the nodes that enforce it."""

    members: list[str]
    nodes: frozenset[str]


class Model:
    def __init__(self) -> None:
        self.graph = Graph(fail_closed=True)
        self.state = State(self.graph)
        self.objects: Objects = {kind: {} for kind in KINDS}
        self.records: dict[str, PolicyRecord] = {}  # by uid
        self._groups: dict[str, AppliedToGroupRecord] = {}
        self._members: dict[str, set[str]] = {}  # by group

    def become(self, objects: Objects) -> None:
        """Update the model to these objects, computing only the difference."""
        if objects is self.objects:
            return
        for kind, now in objects.items():
            before = self.objects[kind]
            for key in before.keys() - now.keys():
                self._delete(kind, key, before[key])
            for key, value in now.items():
                if before.get(key) is not value:
                    try:
                        kind.add(self.graph, value)
                    except MalformedObject:
                        continue  # the controller leaves it out as well
        for change in self.graph.flush():
            name, record = change.key[1], change.new
            if isinstance(record, PolicyRecord):
                self.records[name] = record
            elif isinstance(change.old, PolicyRecord):
                del self.records[name]
            elif isinstance(record, AppliedToGroupRecord):
                self._groups[name] = record
            elif isinstance(change.old, AppliedToGroupRecord):
                del self._groups[name]
            self._members.pop(name, None)
        self.objects, self.state = objects, State(self.graph)

    def _delete(self, kind: Kind, key: Key, value: Any) -> None:
        struct = type(value)
        if kind.add is Graph.upsert_cluster_policy:
            self.graph.delete_cluster_policy(struct, key[1])
        elif kind.name in _DELETE_BY_NAME:
            _DELETE_BY_NAME[kind.name](self.graph, key[1])
        else:
            _DELETE[struct.__name__](self.graph, *key)

    def reach(self, uid: str) -> Reach:
        record = self.records.get(uid)
        if record is None or record.barred_by:
            return Reach([], frozenset())
        policy = NetworkPolicy.FromString(record.body)
        names = {name for part in (*policy.rules, *policy.stagedRules) for name in part.appliedToGroups}
        names = names.union(policy.appliedToGroups) & self._groups.keys()
        for name in names - self._members.keys():
            group = AppliedToGroup.FromString(self._groups[name].encode(Media.PROTOBUF, None, ""))
            self._members[name] = set(map(_member, group.groupMembers))
        return Reach(list({member for name in names for member in self._members[name]}), record.span)


def _member(member: GroupMember) -> str:
    """Format a group member as an argument for ``antctl explain``."""
    if member.HasField("node"):
        return f"node/{member.node.name}"
    if member.HasField("service"):
        return f"service/{member.service.namespace}/{member.service.name}"
    if member.HasField("externalEntity"):
        return f"externalentity/{member.externalEntity.namespace}/{member.externalEntity.name}"
    return f"{member.pod.namespace}/{member.pod.name}"


class Computed:
    """Runs the computation for the UI, ignoring kinds whose feature gates are in ``off``."""

    def __init__(self, inputs: Mapping[Kind, Watched]) -> None:
        self.off: frozenset[str] = frozenset()
        self._inputs = inputs
        self._thread = ThreadPoolExecutor(1, "computation")
        self._model = Model()
        self._copy: tuple[object, Objects] = (None, {})

    @property
    def version(self) -> object:
        return self.off, sum(each.version for each in self._inputs.values())

    async def ask(self, question: Callable[[Model], T]) -> T:
        objects = self._objects()

        def answer() -> T:
            self._model.become(objects)
            return question(self._model)

        return await asyncio.get_running_loop().run_in_executor(self._thread, answer)

    def snapshot(self) -> state.State:
        """Return the cluster state in the form that ``antctl what-if`` uses."""
        objects = {
            (kind, *key): value for kind, some in self._objects().items() for key, value in some.items()
        }
        return state.State(objects, off=self.off)

    def _objects(self) -> Objects:
        if self._copy[0] != self.version:
            found = {
                kind: {} if kind.gate in self.off else dict(each.objects)
                for kind, each in self._inputs.items()
            }
            # What the user may not read, and is certain all the same.
            for name, priority in BUILT_IN.items():
                found[TIERS].setdefault(("", name), Tier(ObjectMeta(name), TierSpec(priority)))
            for name in {key[0] for key in found[PODS]}:
                found[NAMESPACES].setdefault(
                    ("", name), Namespace(NamespaceMeta(name, labels={state.NAME_LABEL: name}))
                )
            self._copy = self.version, found
        return self._copy[1]
