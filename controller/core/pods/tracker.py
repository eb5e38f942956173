"""Feed Pods into the graph with their announced addresses, and keep ended Pods until they are disconnected.

The result depends on history and on the agents, so it is decided here and not in the computation.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from apis import announcements
from apis.addresses import AddressError, from_bytes, to_bytes
from apis.controlplane.holds import Acknowledgement, EndedPod, Ports, version_of
from apis.kubernetes.core import Namespace, Pod, PodIP, PodStatus
from computation.graph import Graph
from computation.peers import addresses_of
from computation.pods import Endpoint
from controller.core.informers.inputs import Key
from controller.core.pods.addresses import AddressOwners, Standing
from controller.core.pods.progress import Progress
from runtime.loopclock import loop_time

# Seconds that a deleted Node's agent has to disconnect an ended Pod. It may be connected to another replica.
DELETED_NODE_GRACE: Final = 10.0


@dataclass(slots=True)
class Lingering:
    """An ended Pod that is still in the graph. It ended after the version ``after``, and by ``version``."""

    pod: EndedPod
    after: int
    terminated: Pod | None  # the Pod object, unless it is deleted
    version: int | None = None
    since: float = field(default_factory=loop_time)

    def is_confirmed_by(self, last: Acknowledgement | None) -> bool:
        if last is None or self.version is None:
            return False
        return self.version <= last.position.version and self.pod.ip not in last.running


@dataclass(slots=True)
class Batch:
    """What the current batch has done to Pods."""

    announced: set[Key] = field(default_factory=set)
    relabelled: set[Key] = field(default_factory=set)
    withdrawn: list[Endpoint] = field(default_factory=list)  # announced, and replaced before publication
    released: dict[bytes, tuple[int, str]] = field(default_factory=dict)  # the Pods' versions and Nodes
    nodes: set[str] = field(default_factory=set)  # whose Pods have changed addresses or ended


class PodTracker:
    """Only the batch processor may call the methods that change the graph.

    ``uid_of`` returns the UID of a Node's Pod, or an empty string.
    """

    def __init__(self, graph: Graph, progress: Progress, uid_of: Callable[[str, Key], str]) -> None:
        self._graph = graph
        self._progress = progress
        self._uid_of = uid_of
        self.addresses = AddressOwners()
        self.batch = Batch()
        self.version = 0  # all Pod events up to this one have been applied
        self.newest = 0  # of the applied events; they can be ahead of ``version``
        self.lingering: dict[str, dict[Key, Lingering]] = {}  # by Node
        self.host_ports: dict[Key, tuple[Ports, ...]] = {}
        # Announced Pods whose Namespace has not arrived, with their versions and arrival times.
        self.without_namespace: dict[Key, tuple[int, float]] = {}
        self._unversioned: list[Lingering] = []
        self._announcing: set[str] = set()  # the Nodes that have had a Pod with an announcement
        self._deleted_namespaces: set[str] = set()  # kept for the sake of their lingering Pods
        self._aliases = itertools.count(1)

    def advance(self, version: int) -> None:
        """Record that all Pod events up to this version have been applied."""
        if version < self.version:  # etcd was restored from a backup
            self.newest = 0
            self._unversioned = [each for pods in self.lingering.values() for each in pods.values()]
        self.version = version
        for each in self._unversioned:
            each.after, each.version = min(each.after, version), version
        self._unversioned = []

    def pod_changed(self, key: Key, pod: Pod | None) -> None:
        before = self._graph.latest_pod(*key)
        self.without_namespace.pop(key, None)
        if pod is not None:
            self.newest = max(self.newest, version_of(pod.metadata.resource_version))
        ended = pod is None or pod.status.has_ended
        if before is not None and self._lingers(key, before):
            if ended:
                self.lingering[before.node][key].terminated = pod
                return
            self._rename(key, before)
            before = None
        if ended and before is not None and before.address and self._will_confirm(before.node):
            self._linger(key, before, pod)
        elif pod is None:
            self._remove(key, before)
        else:
            self._put(key, pod, before)

    def namespace_changed(self, key: Key, namespace: Namespace | None) -> None:
        if namespace is None:
            self._deleted_namespaces.add(key[1])
            self._delete_namespaces()
        else:
            self._deleted_namespaces.discard(key[1])
            self._graph.upsert_namespace(namespace)

    # --- addresses ---

    def _put(self, key: Key, pod: Pod, before: Endpoint | None) -> None:
        status, node = pod.status, pod.spec.node_name
        ips = reported = announcements.reported_addresses(status)
        announced = announcements.announcement(status)
        was_announced = key in self.batch.announced
        if pod.spec.host_network or status.has_ended:
            ips = ()
        elif announced is not None:
            self._announcing.add(node)
            self._note_host_ports(key, pod)
            if announcements.overrides(announced, reported):
                ips = announced.ips
                self._note_announcement(key, pod)
        try:
            addresses = [to_bytes(ip) for ip in ips]
        except AddressError:
            addresses = []  # the graph rejects the Pod, and names the field
        is_reported = ips is reported or set(ips) <= set(reported)
        if not self._prevails(key, node, addresses, is_reported):
            ips, addresses = (), []
        if ips is not reported:
            pod = replace(pod, status=PodStatus(status.phase, tuple(map(PodIP, ips))))
        self._graph.upsert_pod(pod)
        if is_reported:
            self.addresses.unreported.discard(key)
        else:
            self.addresses.unreported.add(key)
        previous = addresses_of(before)
        self.addresses.move(key, previous, addresses)
        if previous != addresses:
            self.batch.nodes.add(node)
        elif self._uid_of(node, key) != pod.metadata.uid:  # a successor with the same name and addresses
            self.addresses.moved.update(addresses)
        if before is not None and (after := self._graph.latest_pod(*key)) is not None:
            if after.label_set.key != before.label_set.key:
                self.batch.relabelled.add(key)
            if was_announced and after.address != before.address:
                self.batch.withdrawn.append(before)

    def _note_announcement(self, key: Key, pod: Pod) -> None:
        self.batch.announced.add(key)
        if not self._graph.has_namespace(key[0]):
            self.without_namespace[key] = version_of(pod.metadata.resource_version), loop_time()

    def _note_host_ports(self, key: Key, pod: Pod) -> None:
        if ports := [each for each in pod.spec.declared_ports() if each.host_port]:
            self.host_ports[key] = tuple(
                Ports(each.protocol, each.host_port, each.host_port) for each in ports
            )

    def _prevails(self, key: Key, node: str, addresses: list[bytes], is_reported: bool) -> bool:
        """Return whether the Pod may have the addresses. If so, take them from the Pods that lose them."""
        losers = []
        for rival, address in self.addresses.rivals(key, addresses).items():
            endpoint = self._graph.latest_pod(*rival)
            assert endpoint is not None
            own = Standing(self.addresses.cidr_of(node, address) is not None, True, is_reported)
            other = Standing(
                self.addresses.cidr_of(endpoint.node, address) is not None,
                not self._lingers(rival, endpoint),
                rival not in self.addresses.unreported,
            )
            announcing = node in self._announcing or endpoint.node in self._announcing
            if own.reported and other.alive and (own == other or not announcing):
                continue  # kubelet reports both, so both keep the address, as in upstream Antrea
            if own > other:
                losers.append((rival, endpoint))
            elif other.alive or not own.reported:
                return False
        for rival, endpoint in losers:
            if self._lingers(rival, endpoint):
                self._release(endpoint.node, rival)
            else:
                self.addresses.move(rival, addresses_of(endpoint), ())
                self._graph.clear_pod_addresses(*rival)
        return True

    def _remove(self, key: Key, before: Endpoint | None) -> None:
        self.addresses.move(key, addresses_of(before), ())
        self.addresses.unreported.discard(key)
        self.host_ports.pop(key, None)
        self._graph.delete_pod(*key)

    # --- ended Pods ---

    def _will_confirm(self, node: str) -> bool:
        """Return whether the Node's agent can be expected to confirm that it has disconnected a Pod."""
        known = node in self._announcing or node in self._progress.acknowledged.values
        return known and self._progress.position(node) is not None

    def _lingers(self, key: Key, endpoint: Endpoint) -> bool:
        return key in self.lingering.get(endpoint.node, ())

    def _linger(self, key: Key, endpoint: Endpoint, pod: Pod | None) -> None:
        ip = str(from_bytes(addresses_of(endpoint)[0]))
        entry = Lingering(EndedPod(*key, self._uid_of(endpoint.node, key), ip), self.version, pod)
        self.lingering.setdefault(endpoint.node, {})[key] = entry
        self._unversioned.append(entry)
        self.batch.nodes.add(endpoint.node)

    def _rename(self, key: Key, endpoint: Endpoint) -> None:
        """Free a lingering Pod's name for its successor. No real Pod can have the new name."""
        alias = key[0], f"{key[1]}~{next(self._aliases)}"
        self._graph.copy_pod(*key, alias[1])
        self._remove(key, endpoint)
        self.addresses.move(alias, (), addresses_of(endpoint))
        pods = self.lingering[endpoint.node]
        pods[alias] = pods.pop(key)
        pods[alias].terminated = None

    def disconnected(self, node: str) -> list[Key]:
        """Return the Node's lingering Pods that may leave their groups."""
        pods = self.lingering.get(node, {})
        if not pods or not self._will_confirm(node):
            return list(pods)
        last = self._progress.acknowledged.values.get(node)
        may_be_gone = node not in self.addresses.cidrs and node not in self._progress.connected
        return [
            key
            for key, each in pods.items()
            if each.is_confirmed_by(last) or (may_be_gone and loop_time() > each.since + DELETED_NODE_GRACE)
        ]

    def release_disconnected(self, node: str) -> None:
        for key in self.disconnected(node):
            self._release(node, key)
        self._delete_namespaces()

    def forget_node(self, node: str) -> None:
        self._announcing.discard(node)

    def _release(self, node: str, key: Key) -> None:
        entry, endpoint = self.lingering[node].pop(key), self._graph.latest_pod(*key)
        if not self.lingering[node]:
            del self.lingering[node]
        for address in addresses_of(endpoint):
            self.batch.released[address] = entry.version or self.newest, node
        self._remove(key, endpoint)
        if entry.terminated is not None:
            self._graph.upsert_pod(entry.terminated)

    def _delete_namespaces(self) -> None:
        if self._deleted_namespaces:
            in_use = {namespace for pods in self.lingering.values() for namespace, _ in pods}
            for name in self._deleted_namespaces - in_use:
                self._graph.delete_namespace(name)
            self._deleted_namespaces &= in_use
