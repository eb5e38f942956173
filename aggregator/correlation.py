"""Join the two nodes' records of each connection, and decide when to export the result.

A record is exported at once when a connection is new and complete, has ended, or has HTTP requests. Other
updates wait for the active timeout. A connection in its TCP handshake waits for its outcome, so that sums
count it once. Deadlines use the caller's clock, and a node's timestamps are compared only with its own.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable

import msgspec

from aggregator import record_merge
from aggregator.incidents import Incidents
from apis.flow import outcome
from apis.flow.outcome import CONNECTING, NOT_ESTABLISHED
from apis.flow.record import EndReason, Flow, FlowType, RuleAction
from apis.structs import plain_stores

Key = tuple[str, str, int, int, int]
SOURCE, DESTINATION, BOTH = 1, 2, 3
CLOCKS_APART = 120  # seconds
OUTCOME_WAIT = 40  # seconds; covers the handshake timeout, and the default idle timeout and polls of an agent
_INTER_NODE, _FROM_EXTERNAL = FlowType.INTER_NODE.value, FlowType.FROM_EXTERNAL.value
_ENDED, _ALLOW = EndReason.END_OF_FLOW.value, RuleAction.ALLOW.value


@plain_stores
class Connection(msgspec.Struct, gc=False):
    flow: Flow
    sides: int  # which of its nodes have reported it
    heard: float
    source_start: int
    destination_start: int
    requests_side: int  # both nodes may see the HTTP requests; the first to report some counts
    offset: int = 0  # the clock offset that converts the destination Node's times to the source Node's
    told: bool = False  # the sinks have ``flow``, which must not change any more
    source_outcome: str = ""
    destination_outcome: str = ""

    def current(self) -> Flow:
        """Return the record that accumulates this connection's traffic since its last export.

        It is created on demand, because many connections are exported only once.
        """
        if self.told:
            self.flow, self.told = self.flow.__copy__(), False  # type: ignore[attr-defined]
            record_merge.begin_interval(self.flow)
        return self.flow

    def update_outcome(self, half: Flow, side: int) -> None:
        """Set the outcome of ``flow``. The source's Node decides, because a reply can be lost on its way."""
        if side & SOURCE:
            self.source_outcome = outcome.updated(self.source_outcome, outcome.derive(half))
        else:
            self.destination_outcome = outcome.updated(self.destination_outcome, outcome.derive(half))
        flow = self.flow
        flow.outcome = "" if outcome.is_denied(flow) else self.source_outcome or self.destination_outcome


class Correlator:
    """The connection table. ``enrich`` adds Kubernetes metadata to a record, and ``emit`` exports records."""

    def __init__(
        self, enrich: Callable[[Flow], None], emit: Callable[[Flow], None], incidents: Incidents
    ) -> None:
        self.active, self.inactive, self.patience, self.capacity = 60.0, 90.0, 10.0, 500_000
        self.connections: OrderedDict[Key, Connection] = OrderedDict()  # the longest silent first
        self._unpaired: OrderedDict[Key, float] = OrderedDict()  # since when they wait for the other half
        self._unexported: OrderedDict[Key, float] = OrderedDict()  # time of the oldest pending update
        self._connecting: OrderedDict[Key, float] = OrderedDict()  # since when they wait for an outcome
        self._enrich = enrich
        self._emit = emit
        self._incidents = incidents

    def take(self, records: Iterable[Flow], now: float) -> None:
        """Add records to the table, which takes ownership of them."""
        for half in records:
            side, address, port = BOTH, half.source_ip, half.source_transport_port
            if half.flow_type == _INTER_NODE:
                if not half.source_pod_name:
                    side = DESTINATION
                elif not half.destination_pod_name and half.egress_network_policy_rule_action <= _ALLOW:
                    side = SOURCE
            elif half.flow_type == _FROM_EXTERNAL and half.proxy_snat_ip and not half.destination_pod_name:
                # The pod's node sees the address of the node at which the client has arrived.
                side, address, port = SOURCE, half.proxy_snat_ip, half.proxy_snat_port
            key = (
                address,
                half.destination_ip,
                half.protocol_identifier,
                port,
                half.destination_transport_port,
            )
            known = self.connections.get(key)
            if known is None:
                self._begin(key, half, side, now)
            elif known.sides & side and _is_another(known, half, side):
                self._forget(key)
                self._begin(key, half, side, now)
            else:
                self._update(key, known, half, side, now)

    def _begin(self, key: Key, half: Flow, side: int, now: float) -> None:
        if len(self.connections) >= self.capacity:
            self._incidents.note(
                "evicted", "The table is full, and its oldest flows go out early: raise maxFlows"
            )
            self._forget(next(iter(self.connections)))
        start = half.flow_start_seconds
        known = self.connections[key] = Connection(
            half, side, now, start, start, side if half.http_vals else 0
        )
        if side & SOURCE:
            record_merge.count_at_source(half, half)
        if side & DESTINATION:
            record_merge.count_at_destination(half, half)
        known.update_outcome(half, side)
        if side == BOTH:
            self._export_or_hold(key, known, now)
        else:
            self._unpaired[key] = now

    def _update(self, key: Key, known: Connection, half: Flow, side: int, now: float) -> None:
        flow = known.current() if known.told else known.flow
        known.heard = now
        self.connections.move_to_end(key)
        if urgent := not known.sides & side:
            self._join(key, known, half, side)
        before = flow.outcome
        known.update_outcome(half, side)
        if flow.outcome != before and (before in NOT_ESTABLISHED or flow.outcome in NOT_ESTABLISHED):
            urgent = True
        if half.http_vals and known.requests_side in (0, side):
            if flow.http_vals:
                self._export_connection(key, known)
                flow = known.current()
            flow.app_protocol_name, flow.http_vals = half.app_protocol_name, half.http_vals
            known.requests_side, urgent = side, True
        if flow.flow_end_reason != _ENDED:
            flow.flow_end_reason, flow.tcp_state = half.flow_end_reason, half.tcp_state
            urgent = urgent or half.flow_end_reason == _ENDED
        record_merge.count(flow, half)
        if side & DESTINATION:
            record_merge.count_at_destination(flow, half)
        if side & SOURCE:
            record_merge.count_at_source(flow, half)
        end = half.flow_end_seconds if side & SOURCE else half.flow_end_seconds + known.offset
        if flow.flow_end_seconds < end < 1 << 32:
            flow.flow_end_seconds = end
        if known.sides != BOTH and key in self._unpaired:
            return
        if urgent or key in self._connecting:
            self._export_or_hold(key, known, now)
        elif flow.packet_delta_count or flow.reverse_packet_delta_count or flow.flow_end_reason != _ENDED:
            self._unexported.setdefault(key, now)

    def _join(self, key: Key, known: Connection, half: Flow, side: int) -> None:
        flow = known.flow
        known.sides = BOTH
        if side == SOURCE:
            record_merge.describe_source(flow, half)
            known.source_start = flow.flow_start_seconds = half.flow_start_seconds
            known.offset = half.flow_end_seconds - flow.flow_end_seconds
            flow.flow_end_seconds = half.flow_end_seconds
        else:
            record_merge.describe_destination(flow, half)
            known.destination_start = half.flow_start_seconds
            known.offset = flow.flow_end_seconds - half.flow_end_seconds
        if half.destination_service_port:
            record_merge.describe_service(flow, half)
        if abs(known.offset) > CLOCKS_APART and key in self._unpaired:
            text = "The clocks of %.80r and %.80r are %d s apart; records carry the times of the first"
            self._incidents.note(
                "clock", text, flow.source_node_name, flow.destination_node_name, abs(known.offset)
            )

    def expire(self, now: float, most: int) -> bool:
        """Handle the timeouts of at most ``most`` connections. Return whether more may be due."""
        for _ in range(most):
            if key := _oldest(self._unpaired, now - self.patience):
                self._export_or_hold(key, self.connections[key], now)
                flow = self.connections[key].flow
                if flow.source_pod_name and flow.destination_pod_name:  # kubelet's probes have one half only
                    text = "Only one node has reported the flow from %s to %s, which goes out as it is"
                    self._incidents.note("unpaired", text, flow.source_ip, flow.destination_ip)
            elif key := (
                _oldest(self._unexported, now - self.active) or _oldest(self._connecting, now - OUTCOME_WAIT)
            ):
                self._export_connection(key, self.connections[key])
            elif (key := next(iter(self.connections), None)) and self.connections[
                key
            ].heard <= now - self.inactive:
                self._forget(key)
            else:
                return False
        return True

    def export_pending(self, most: int) -> bool:
        """Export up to ``most`` connections' pending updates, due or not. Return whether more may remain."""
        for _ in range(most):
            key = next(iter(self._unpaired or self._unexported or self._connecting), None)
            if key is None:
                return False
            self._forget(key)
        return True

    def _export_or_hold(self, key: Key, known: Connection, now: float) -> None:
        if known.flow.outcome != CONNECTING:
            self._export_connection(key, known)
            return
        self._unpaired.pop(key, None)
        self._unexported.pop(key, None)
        self._connecting.setdefault(key, now)

    def _export_connection(self, key: Key, known: Connection) -> None:
        if self._unpaired.pop(key, None) is None and self._connecting.pop(key, None) is None:
            self._unexported.pop(key, None)
        flow, known.told = known.flow, True
        self._enrich(flow)
        self._emit(flow)
        if flow.http_vals:
            known.current()  # the table keeps no requests

    def _forget(self, key: Key) -> None:
        known = self.connections.pop(key)
        if key in self._unpaired or key in self._unexported or key in self._connecting:
            self._export_connection(key, known)


def _oldest(waiting: OrderedDict[Key, float], before: float) -> Key | None:
    key = next(iter(waiting), None)
    return key if key and waiting[key] <= before else None


def _is_another(known: Connection, half: Flow, side: int) -> bool:
    """Return whether the record starts a new connection, because of port reuse or a changed verdict."""
    flow = known.flow
    return (
        half.flow_start_seconds != (known.source_start if side & SOURCE else known.destination_start)
        or half.ingress_network_policy_rule_action not in (0, flow.ingress_network_policy_rule_action)
        or half.egress_network_policy_rule_action not in (0, flow.egress_network_policy_rule_action)
    )
