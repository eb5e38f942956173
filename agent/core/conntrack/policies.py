"""End the open connections that policies deny, if a policy asks for it or the peer has changed."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterable

from agent.core.conntrack.entries import BRIDGE_ZONES, HOST_ZONE, Correction, Entry, Judge
from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.core.conntrack.verdicts import InstalledRule, RuleChain, Traffic
from agent.core.interfaces import InterfaceStore
from agent.datapath.pipeline import registers as r
from agent.net.model import Address, Direction, IPAddress, NodeConfig, OFPort, PolicyRule, ServiceName
from agent.net.packet import address

_SERVICE, _HAIRPIN = r.SERVICE_MARK.mask, r.HAIRPIN_MARK.mask
_LABELS = {Direction.INGRESS: r.INGRESS_LABEL, Direction.EGRESS: r.EGRESS_LABEL}


class DeniedConnections:
    """A conntrack check. Pass every rule to ``note_rule``, and call ``publish`` before each commit.

    ``is_whole`` returns whether no batch of rules is half declared, and ``host_ips`` the host's addresses.
    ``service_of`` is that of ``ServiceProxy``.
    """

    def __init__(
        self,
        reconciler: ConntrackReconciler,
        node: NodeConfig,
        interfaces: InterfaceStore,
        is_whole: Callable[[], bool] = lambda: True,
        host_ips: Callable[[], Iterable[IPAddress]] = tuple,
        service_of: Callable[[Entry], tuple[ServiceName | None, bool]] = lambda _: (None, False),
    ) -> None:
        self._reconciler = reconciler
        self._node = node
        self._interfaces = interfaces
        self._is_whole = is_whole
        self._host_ips = host_ips
        self._service_of = service_of
        self._changes: dict[str, InstalledRule | None] = {}
        self._rules: dict[str, InstalledRule] = {}
        self._ending: dict[str, InstalledRule] = {}  # those that can end a connection
        self._reassigned = Pending[bytes](reconciler)
        self._chain = functools.cache(self._make_chain)
        reconciler.checks.append(self)

    def note_rule(self, rule_id: str, rule: PolicyRule | None, number: int | None) -> None:
        installed = None if rule is None or rule.staged else InstalledRule(rule, number)
        self._changes[rule_id] = installed
        if self._ending or (installed is not None and _ends(installed)):
            self._reconciler.request()

    def note_reassigned(self, ips: Collection[IPAddress]) -> None:
        self._reassigned.add(ip.packed for ip in ips)

    def publish(self) -> None:
        if not (self._changes and self._is_whole()):
            return
        for rule_id, installed in self._changes.items():
            self._rules.pop(rule_id, None)
            self._ending.pop(rule_id, None)
            if installed is not None:
                self._rules[rule_id] = installed
                if _ends(installed):
                    self._ending[rule_id] = installed
        self._changes = {}
        self._chain.cache_clear()

    def _make_chain(self, direction: Direction, subjects: tuple[Address, ...]) -> RuleChain:
        return RuleChain(self._rules.values(), direction, subjects)

    def judge(self) -> Judge | None:
        self.publish()
        reassigned = self._reassigned.current()
        if not (self._ending or reassigned):
            return None
        strict = {subject for each in self._ending.values() for subject in each.subjects}
        at_services = ServiceName in map(type, strict)
        pods: dict[bytes, tuple[Address, ...]] = {
            ip.packed: (ip, OFPort(pod.ofport)) for pod in self._interfaces for ip in pod.ips
        }
        watched = {ip for ip, subjects in pods.items() if not strict.isdisjoint(subjects)}.union(reassigned)
        known: dict[tuple[object, ...], bool] = {}

        def denies(entry: Entry, direction: Direction, subjects: tuple[Address, ...], peer: bytes) -> bool:
            chain, ingress = self._chain(direction, subjects), direction is Direction.INGRESS
            service = self._service_of(entry)[0] if entry.mark & _SERVICE and not ingress else None
            port = entry.responder_port if entry.mark & _SERVICE else entry.port
            source_port = entry.source_port if chain.has_source_ports else 0
            key = chain, peer, entry.protocol, source_port, port, service, entry.labels
            if (denied := known.get(key)) is None:
                allowed_by = entry.label(_LABELS[direction])
                traffic = Traffic(address(peer)[0], entry.protocol, source_port, port, service, allowed_by)
                denied = known[key] = chain.denies(traffic, any_policy=peer in reassigned)
            return denied

        def judge(entry: Entry) -> Correction | None:
            source, responder = entry.source, entry.responder
            if not (source in watched or responder in watched or (at_services and entry.mark & _SERVICE)):
                return None
            if entry.zone not in BRIDGE_ZONES or not (entry.origin or self._node.external):
                return None
            if (client := pods.get(source)) and denies(entry, Direction.EGRESS, client, responder):
                return Correction.END
            server = self._ingress_subjects(entry, pods.get(responder, ()))
            if server and denies(entry, Direction.INGRESS, server, source) and not self._is_from_host(entry):
                return Correction.END
            return None

        return judge

    def _ingress_subjects(self, entry: Entry, pod: tuple[Address, ...]) -> tuple[Address, ...]:
        """Return the Pod and the Service whose ingress rules a connection passes."""
        if not entry.mark & _SERVICE:
            return pod
        if entry.mark & _HAIRPIN and entry.origin == r.FROM_POD:
            return ()
        service, external = self._service_of(entry)
        return (*pod, service) if service is not None and (pod or external) else pod

    def _is_from_host(self, entry: Entry) -> bool:
        """Return whether a process of this Node, such as kubelet, is the client. Raises OSError."""
        if entry.origin != r.FROM_GATEWAY:
            return False
        own = {ip.packed for ip in (*self._node.gateway_ips, *self._host_ips())}
        if entry.source not in own:
            return False
        on_host = self._reconciler.kernel.find(entry, HOST_ZONE)  # it may have masqueraded another client
        return on_host is None or on_host.source in own or address(on_host.source)[0].is_loopback


def _ends(installed: InstalledRule) -> bool:
    return installed.rule.ends_connections and installed.can_deny
