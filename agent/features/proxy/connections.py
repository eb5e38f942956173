"""Define which conntrack entries agree with the current Services (see agent/core/conntrack/README.md).

A TCP or SCTP connection continues while its endpoint may be alive, even if the Service has dropped it. Other
entries are deleted as soon as a new packet would take another way, because a client that keeps sending keeps
its entry forever.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from agent.core.conntrack.entries import BRIDGE_ZONES, HOST_ZONE, Correction, Entry, Judge
from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.core.services.slices import Slice, SliceEndpoint, endpoints_of
from agent.datapath.pipeline import registers as r
from agent.features.proxy.failed_endpoints import FailedEndpoints
from agent.features.proxy.load_balancer_flows import PROTOCOLS
from agent.features.proxy.model import BalancedPort, Changes, Frontend, PortKey
from agent.net.model import IPAddress, ServiceName
from agent.net.protocols import PROTO_UDP
from agent.net.wellknown import VIRTUAL_IP, VIRTUAL_NODE_IP
from runtime.pace import paced

Address = tuple[int, bytes | int, int]  # protocol, IP and port; a NodePort has its IP version for the IP
Tuple = tuple[int, bytes, int, bytes, int]  # protocol, source and destination

_PORTS_AT_ONCE = 128
_SERVICE, _SNAT = r.SERVICE_MARK.mask, r.SNAT_MARK.mask
_VIRTUAL = frozenset(ip.packed for ip in VIRTUAL_NODE_IP.values())


class _Listener(NamedTuple):
    key: PortKey
    port: BalancedPort
    frontend: Frontend


class ServiceConnections:
    """A conntrack check.

    ``slices`` returns the EndpointSlices of a Service, and ``node_addresses`` the IPs at which this Node
    serves NodePorts. Without ``of_ended_services``, the UDP entries of a deleted frontend stay.
    ``journal`` is the file of ``FailedEndpoints``, and ``pod_ips`` returns the addresses of the Node's Pods.
    """

    def __init__(
        self,
        reconciler: ConntrackReconciler,
        slices: Callable[[str], Collection[Slice]] = lambda _: (),
        node_addresses: Callable[[], Iterable[IPAddress]] = tuple,
        gateway_ips: Iterable[IPAddress] = (),
        *,
        of_ended_services: bool = True,
        journal: Path | None = None,
        pod_ips: Callable[[], Iterable[IPAddress]] = tuple,
    ) -> None:
        self._request = reconciler.request
        self._slices = slices
        self._node_addresses = node_addresses
        self._pod_ips = pod_ips
        self._gateways = {ip.packed for ip in gateway_ips}
        self._sources = self._gateways.union(ip.packed for ip in VIRTUAL_IP.values())  # of source NAT
        self._of_ended_services = of_ended_services
        self._known = False  # until the first ``apply``, every entry would look invalid
        self._ports: dict[PortKey, list[BalancedPort]] = {}  # each version that OVS may have
        self._listeners: dict[Address, list[_Listener]] = {}
        self.failed = FailedEndpoints(reconciler, journal)
        self._outdated = Pending[Tuple](reconciler)
        self._via_host = Pending[Tuple](reconciler)
        reconciler.checks.append(self)

    def expect(self, changes: Changes) -> None:
        """Record changes about to be committed. Until ``apply``, both old and new endpoints are valid.

        Calls accumulate, because the flows of a failed commit are installed by any later one.
        """
        for key, port in changes.items():
            if port is not None:
                self._add(key, port)

    def apply(self, changes: Changes) -> None:
        """Record committed changes, and request a scan unless they only add endpoints."""
        narrower = not self._known
        for key, port in changes.items():
            versions = self._ports.pop(key, [])
            for address in {_address(key, old, each) for old in versions for each in old.frontends}:
                if others := [each for each in self._listeners.pop(address) if each.key != key]:
                    self._listeners[address] = others
            if port is not None:
                self._add(key, port)
            older = [old for old in versions if old is not port]
            narrower = narrower or not older or not all(_is_part_of(old, port) for old in older)
        self._known = True
        if narrower:
            self._request()

    def note_slice(self, _: str, before: Slice | None, now: Slice | None) -> None:
        """Follow the endpoints that are not ready, which ``apply`` does not see."""
        self.failed.note_slice(before, now)
        unready = {each for each in before.endpoints if not each.ready} if before is not None else set()
        if unready and unready.difference(now.endpoints if now is not None else ()):
            self._request()

    def service_of(self, entry: Entry) -> tuple[ServiceName | None, bool]:
        """Return the Service of a load-balanced connection, and whether it has used an external address."""
        for key, _, frontend in self._balancing(entry):
            return ServiceName(key.namespace, key.service), frontend.external
        return None, False

    def _add(self, key: PortKey, port: BalancedPort) -> None:
        versions = self._ports.setdefault(key, [])
        if not any(each is port for each in versions):
            versions.append(port)
            for frontend in port.frontends:
                self._listeners.setdefault(_address(key, port, frontend), []).append(
                    _Listener(key, port, frontend)
                )

    def _find(self, protocol: int, ip: bytes, port: int, at_node: Collection[bytes]) -> list[_Listener]:
        found = self._listeners.get((protocol, ip, port))
        if found is None and ip in at_node:
            found = self._listeners.get((protocol, 4 if len(ip) == 4 else 6, port))
        return found or []

    def _balancing(self, entry: Entry) -> list[_Listener]:
        """Return the frontends of a load-balanced connection, which may have used any address of the Node."""
        return self._find(entry.protocol, entry.destination, entry.port, (entry.destination,))

    def judge(self) -> Judge | None:
        if not self._known:
            return None
        at_node = _VIRTUAL.union(ip.packed for ip in self._node_addresses())
        failed = self.failed.removed()
        outdated = set(self._outdated.current())
        via_host, pods = set(self._via_host.current()), {ip.packed for ip in self._pod_ips()}
        failed_ips = {ip for _, ip in failed}
        listed = functools.cache(self._listed)
        chosen: dict[int, tuple[object, set[tuple[bytes, int]]]] = {}

        def serves(listener: _Listener, entry: Entry) -> bool:
            key, port, frontend = listener
            internal = entry.origin == r.FROM_POD or entry.source in self._gateways
            local_only = frontend.local_only and not (frontend.external and internal)
            for endpoints in (port.local,) if local_only else (port.cluster, port.local):
                if id(endpoints) not in chosen:
                    chosen[id(endpoints)] = (
                        endpoints,
                        {(each.ip.packed, each.port) for each in endpoints or ()},
                    )
                if (entry.responder, entry.responder_port) in chosen[id(endpoints)][1]:
                    return True
            # A terminating endpoint finishes its work, and its last answers need the entry.
            endpoint = listed(key).get(entry.responder)
            return endpoint is not None and endpoint.serving and endpoint.terminating

        def judge(entry: Entry) -> Correction | None:
            if entry.mark & _SNAT and (correction := self._judge_source(entry, outdated)):
                return correction
            if entry.is_stream:
                if entry.responder not in failed_ips or not (
                    entry.mark & _SERVICE and entry.zone in BRIDGE_ZONES
                ):
                    return None
                for key, _, _ in self._balancing(entry):
                    if (_service(key), entry.responder) in failed and entry.responder not in listed(key):
                        return Correction.END if entry.is_open_tcp else Correction.DELETE
                return None
            if entry.source in pods and (correction := self._judge_detour(entry, via_host)):
                return correction
            if entry.zone == HOST_ZONE:
                if entry.destination not in at_node:
                    return None
                # The host redirects a NodePort to the virtual IP. Other translations are not the proxy's.
                exists = (entry.protocol, entry.version, entry.port) in self._listeners
                invalid = entry.responder == entry.destination if exists else entry.responder in _VIRTUAL
            elif entry.zone not in BRIDGE_ZONES:
                return None
            elif not entry.mark & _SERVICE:  # with direct server return, no entry is translated
                listeners = self._find(entry.protocol, entry.destination, entry.port, at_node)
                # A reply that was under way can recreate a deleted entry in the other direction.
                listeners = listeners or self._find(entry.protocol, entry.source, entry.source_port, at_node)
                invalid = any(not each.frontend.direct_return for each in listeners)
            elif listeners := self._balancing(entry):
                invalid = not any(serves(each, entry) for each in listeners)
            else:
                invalid = self._of_ended_services or entry.protocol != PROTO_UDP
            return Correction.DELETE if invalid else None

        return judge

    def _judge_source(self, entry: Entry, outdated: Collection[Tuple]) -> Correction | None:
        """Find connections with the gateway IP of an earlier Pod CIDR. Only their entry for source NAT shows
        that, so the next scan corrects it together with the connection's first entry.
        """
        after_dnat = entry.protocol, entry.source, entry.source_port, entry.responder, entry.responder_port
        if entry.zone in BRIDGE_ZONES:
            if after_dnat not in outdated:
                return None
            return Correction.END if entry.is_open_tcp else Correction.DELETE
        # Multi-cluster gateways use this zone too, without the mark of Services.
        is_own = entry.zone == r.SNAT_ZONE[entry.version] and entry.mark & _SERVICE
        if not is_own or entry.reply_to in self._sources:
            return None
        if after_dnat in outdated:
            return Correction.DELETE
        self._outdated.add([after_dnat])
        return None

    def _judge_detour(self, entry: Entry, via_host: Collection[Tuple]) -> Correction | None:
        """Find a Pod's flows that the host routed back into the bridge while their Service was created.

        Their replies pass the bridge twice, and get another source port. Only the host's entry tells them
        from flows that the host has translated to a Service, so the next scan deletes the bridge's.
        """
        flow = entry.protocol, entry.source, entry.source_port, entry.destination, entry.port
        if entry.zone != HOST_ZONE:
            return Correction.DELETE if entry.origin == r.FROM_GATEWAY and flow in via_host else None
        listeners = self._find(entry.protocol, entry.destination, entry.port, ())
        if entry.responder != entry.destination or not listeners:
            return None
        self._via_host.add([flow])
        return Correction.DELETE

    def _listed(self, key: PortKey) -> dict[bytes, SliceEndpoint]:
        return {each.ip.packed: each for each in endpoints_of(self._slices(_service(key)), key.version)}


async def in_steps(record: Callable[[Changes], None], changes: Changes) -> None:
    """Pass the changes to ``expect`` or ``apply`` without blocking the event loop, even if there are none."""
    items = list(changes.items())
    async for start in paced(range(0, len(items) or 1, _PORTS_AT_ONCE)):
        record(dict(items[start : start + _PORTS_AT_ONCE]))


def _service(key: PortKey) -> str:
    return f"{key.namespace}/{key.service}"


def _address(key: PortKey, port: BalancedPort, frontend: Frontend) -> Address:
    return PROTOCOLS[port.protocol], key.version if frontend.ip is None else frontend.ip.packed, frontend.port


def _is_part_of(old: BalancedPort, new: BalancedPort | None) -> bool:
    return (
        new is not None
        and (old.protocol, old.frontends) == (new.protocol, new.frontends)
        and set(old.cluster or ()) <= set(new.cluster or ())
        and set(old.local or ()) <= set(new.local or ())
    )
