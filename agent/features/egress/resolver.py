"""Keep this Node's ``Decision`` up to date, by recomputing only the IPs and Pods that a change affects.

Egresses influence each other only by sharing an IP or a Pod, so a decision is the union of one part for each.
The methods that return iterators work in steps, for ``run_steps``. Run one at a time.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from agent.core.interfaces import InterfaceChange, InterfaceStore
from agent.features.egress.decision import Decision, decide, route_pods, union
from agent.features.egress.inputs import Egress, by_address, claims_of
from agent.features.egress.marks import AddressNumbers, Marks
from agent.features.egress.model import changed_keys
from agent.features.egress.parts import Groups
from agent.features.egress.placement import Placement
from agent.features.egress.placer import Cluster
from agent.features.egress.pod_routes import Pod
from agent.net.model import IPAddress
from client.informer import Informer


class Resolver:
    """Decides which Egress IPs are local, and which ones each local Pod uses. It applies nothing."""

    def __init__(
        self,
        node: str,
        egresses: Informer[Egress],
        groups: Groups,
        interfaces: InterfaceStore,
        marks: Path | None = None,
        numbers: Path | None = None,
        traffic_shaping: bool = False,
    ) -> None:
        self.node, self.egresses, self.groups, self.interfaces = node, egresses, groups, interfaces
        self.marks, self.numbers = Marks(marks), AddressNumbers(numbers)
        self.addresses: dict[str, Egress] = {}  # by ``Egress.key``
        self.by_ip: dict[bytes, dict[str, Egress]] = defaultdict(dict)  # the same, by packed IP
        self.generation = 0  # increases when the addresses that need a Node change
        self.changed: set[str] = set()  # keys whose status or number may differ; the caller clears it
        self._traffic_shaping = traffic_shaping
        self._by_name: dict[str, dict[str, Egress]] = {}
        self._members: dict[str, frozenset[Pod]] = {}
        self._selecting: dict[Pod, set[str]] = defaultdict(set)
        self._ip_parts: dict[bytes, Decision] = {}
        self._pod_parts: dict[Pod, Decision] = {}
        self._marked: dict[IPAddress, int] = {}
        # The arguments of the last ``resolve``, and the numbers of IDs in use after it.
        self._cluster, self._local = Cluster(), frozenset[IPAddress]()
        self._places: Mapping[str, Placement] = {}
        self._marks_used = self._numbers_used = 0
        self._dirty_names: set[str] = set()
        self._dirty_ips: dict[bytes, tuple[str, str]] = {}  # with an ``Egress.age``: the oldest get the marks
        self._dirty_pods: set[Pod] = set()
        self._deleted: set[str] = set()  # Egresses whose group stays until a controller removes it
        egresses.on_object(self._egress_changed)
        interfaces.subscribe(self._interface_changed)

    def on_change(self, listener: Callable[[], None]) -> None:
        """Register a listener for changes of Egresses, their groups and Pod interfaces."""
        self.egresses.on_change(listener)
        self.groups.on_egress_groups(listener)
        self.interfaces.subscribe(lambda change: listener())

    def read_changes(self) -> Iterator[None]:
        """Take in the changed Egresses and groups. ``addresses`` is then constant until the next call.

        It ends only when nothing is left, so that the result is a state that the watches really had.
        """
        while names := self._dirty_names.union(changed_keys(self._members, self._groups())):
            for name in names:
                self._dirty_names.discard(name)
                self._read_group(name)
                self._read_egress(name)
                yield

    def resolve(
        self, places: Mapping[str, Placement], local: frozenset[IPAddress], cluster: Cluster
    ) -> Iterator[None]:
        """Recompute the dirty parts. ``local`` has the Node's IPs except those that the agent assigned."""
        for key in self._affected_keys(places, local, cluster):
            if key in self.addresses:
                self._touch(self.addresses[key])
            yield
        self._places, self._local, self._cluster = places, local, cluster
        for ip in sorted(self._dirty_ips, key=self._dirty_ips.__getitem__):
            self._resolve_ip(ip)
            yield
        alike = defaultdict(list)  # Pods with the same Egresses share most of the work
        for pod in sorted(self._dirty_pods):
            alike[frozenset(self._selecting.get(pod, ()))].append(pod)
        for names, pods in alike.items():
            yield from self._resolve_pods(names, pods)
        self._marks_used, self._numbers_used = len(self.marks), len(self.numbers)

    def decision(self) -> Decision:
        """Return a snapshot. It shares the unchanged values with earlier ones, which makes comparing fast."""
        return union(part for _, part in (*sorted(self._ip_parts.items()), *sorted(self._pod_parts.items())))

    def is_awaited(self, name: str) -> bool:
        """Return whether an Egress's group has arrived before the Egress itself."""
        is_known = name in self.egresses.objects or name in self._deleted
        return name in self.groups.egress_groups and not is_known

    def _egress_changed(self, name: str, old: Egress | None, new: Egress | None) -> None:
        self._dirty_names.add(name)
        if new is None and name in self.groups.egress_groups:
            self._deleted.add(name)
        else:
            self._deleted.discard(name)

    def _interface_changed(self, change: InterfaceChange) -> None:
        self._dirty_pods.update(each.key for each in (change.old, change.new) if each)

    def _egress(self, name: str) -> Egress | None:
        egress = self.egresses.objects.get(name)
        return egress if egress is None or self._traffic_shaping else replace(egress, bandwidth=None)

    def _groups(self) -> dict[str, frozenset[Pod]]:
        return {name: frozenset(pods) for name, pods in self.groups.egress_groups.items()}

    def _read_group(self, name: str) -> None:
        before = self._members.pop(name, frozenset())
        if name in self.groups.egress_groups:
            self._members[name] = frozenset(self.groups.egress_groups[name])
        else:
            self._deleted.discard(name)
        for pod in before.symmetric_difference(self._members.get(name, ())):
            self._selecting[pod] ^= {name}
            self._dirty_pods.add(pod)
            if not self._selecting[pod]:
                del self._selecting[pod]

    def _read_egress(self, name: str) -> None:
        before, now = self._by_name.get(name, {}), by_address(filter(None, [self._egress(name)]))
        if before == now:
            return
        for key, egress in before.items():
            self._touch(egress)
            del self.addresses[key], self.by_ip[egress.packed][key]
        for key, egress in now.items():
            self._touch(egress)
            self.addresses[key] = self.by_ip[egress.packed][key] = egress
        self.generation += claims_of(before.values()) != claims_of(now.values())
        self._by_name[name] = now
        if not now:
            del self._by_name[name]

    def _touch(self, egress: Egress) -> None:
        self.changed.add(egress.key)
        ip, age = egress.packed, egress.age
        self._dirty_ips[ip] = min(age, self._dirty_ips.get(ip, age))
        self._dirty_pods.update(self._members.get(egress.name, ()))

    def _affected_keys(
        self, places: Mapping[str, Placement], local: frozenset[IPAddress], cluster: Cluster
    ) -> list[str]:
        """Release unused numbers, and mark the Pods and return the addresses that other inputs affect."""
        known = (self.addresses[key] for key, _ in self.numbers.items() if key in self.addresses)
        self.numbers.retain({egress.key for egress in known if self._members.get(egress.name)})
        freed_number = len(self.numbers) < self._numbers_used == len(self.numbers.numbers)
        if cluster != self._cluster or freed_number:
            self._dirty_pods.update(self._selecting)
        if cluster.subnets != self._cluster.subnets:
            return list(self.addresses)
        keys = changed_keys(self._places, places)
        keys += (key for ip in local ^ self._local for key in self.by_ip.get(ip.packed, ()))
        if len(self.marks) < self._marks_used:  # an IP may be waiting for a mark
            keys += (key for part in self._ip_parts.values() for key in part.problems)
        return keys

    def _resolve_ip(self, ip: bytes) -> None:
        self._dirty_ips.pop(ip, None)
        if not (sharing := list(self.by_ip[ip].values())):
            del self.by_ip[ip]
        before = self._ip_parts.pop(ip, Decision())
        part = decide(
            sharing if ip else (), self.node, self._places, self._cluster.subnets, self._local,
            lambda address: self.marks.get(str(address)), {}, self.interfaces.for_pod,
        )  # fmt: skip
        if part.here or part.problems:
            self._ip_parts[ip] = part
        self.changed.update(before.here, before.problems, part.here, part.problems)
        if part.ips != before.ips:
            for local in before.ips:
                del self._marked[local.ip]
            self._marked.update((local.ip, local.mark) for local in part.ips)
            self._dirty_pods.update(*(self._members.get(egress.name, ()) for egress in sharing))

    def _number_of(self, key: str) -> int:
        if key not in self.numbers:
            self.changed.add(key)
        return self.numbers.get_or_zero(key)

    def _resolve_pods(self, names: frozenset[str], pods: list[Pod]) -> Iterator[None]:
        egresses = [egress for name in names for egress in self._by_name.get(name, {}).values()]
        for pod in () if egresses else pods:
            self._dirty_pods.discard(pod)
            self._pod_parts.pop(pod, None)
        for pod, part in route_pods(
            egresses, self.node, self._places, self._marked, dict.fromkeys(names, pods),
            self.interfaces.for_pod, self._cluster.alive, self._cluster.zones, self._number_of,
        ):  # fmt: skip
            self._dirty_pods.discard(pod)
            self._pod_parts[pod] = part
            yield
