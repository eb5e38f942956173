"""Mark the flows that staged policies would drop.

The controller reviews each distinct connection, as for ``antctl explain``. So a policy that is staged now
also marks past flows, and a team learns only about its own policies.
"""

from __future__ import annotations

import dataclasses
import math
import threading
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import asdict

from antctl.api.session import Session
from antctl.connections import question
from antctl.errors import CommandError
from antctl.flows.cluster import Cluster, Object
from antctl.output.names import policy_text
from apis.flow import words
from apis.flow.query import HIDDEN, FlowSum
from apis.flow.record import Flow
from apis.flow.workloads import workload_name

WOULD_DROP: Final = "WouldDrop"
MAY_DROP: Final = "MayDrop"
UNCHECKED: Final = "Unchecked"
TIMEOUT: Final = 10  # seconds for a request
LIST_SECONDS: Final = 5.0  # how long the list of staged policies is reused
REVIEW_SECONDS: Final = 120.0  # how long a review is reused
MAX_REVIEWS: Final = 20_000  # cached
_PROTOCOLS: Final = {1: "ICMP", 58: "ICMP", 6: "TCP", 17: "UDP", 132: "SCTP"}


class MarkedFlow(FlowSum):
    staged_verdict: str = ""
    staged_policy: str = ""

    def __post_init__(self) -> None:
        given: object = self.connections
        if isinstance(given, str):  # the positional arguments of 0.2.0 arrive one field early
            self.staged_verdict, self.staged_policy = given, self.staged_verdict or self.staged_policy
        super().__post_init__()


class _Mark(NamedTuple):
    verdict: str = ""
    policy: str = ""
    problem: str = ""
    expires: float = -math.inf
    allowed: bool = False


_PENDING: Final = _Mark(UNCHECKED, problem="there are too many connections; narrow the filter")


def warning(flow: Flow) -> str:
    """Return what staged policies would do to the flow, or "" if it is not marked."""
    if not isinstance(flow, MarkedFlow) or flow.staged_verdict not in (WOULD_DROP, MAY_DROP):
        return ""
    return (
        f"{'would' if flow.staged_verdict == WOULD_DROP else 'may'} be dropped by staged {flow.staged_policy}"
    )


class Marked(NamedTuple):
    flows: list[Flow]
    problem: str = ""  # why some flows are unchecked
    pending: bool = False  # whether another call would check more


class StagedMarker:
    """Caches reviews. ``namespace`` is used if the user may not list staged policies everywhere."""

    def __init__(self, session: Session, namespace: str) -> None:
        if not session.timeout:  # flows must still be listed if the controller hangs
            session = dataclasses.replace(session, timeout=TIMEOUT, timeout_text=f"{TIMEOUT}s")
        self._session, self._namespace = session, namespace
        self._cluster = Cluster(session)
        self._lock = threading.Lock()
        self._marks: dict[bytes, _Mark] = {}
        self._policies: set[tuple[str, str]] = set()
        self._listed = -math.inf
        self.forbidden = False  # whether the user may not list any staged policies

    def mark(self, flows: Sequence[Flow], seconds: float = 20.0) -> Marked:
        """Return the flows with their marks. Blocks, and starts no review after ``seconds``."""
        with self._lock:
            try:
                return self._mark(flows, seconds) if flows else Marked([])
            except CommandError as error:
                unchecked = [_marked(each, _PENDING) for each in flows]
                return Marked(unchecked, f"staged policies were not checked: {error}")

    def confirms(self, flow: Flow) -> bool:
        """Return whether the controller says that the flow is allowed once staged policies are enforced."""
        with self._lock:
            spec = self._spec(flow)
            if self._marks.get(spec, _PENDING).expires < time.monotonic():
                self._marks[spec] = self._review(spec)
            return self._marks[spec].allowed

    def _mark(self, flows: Sequence[Flow], seconds: float) -> Marked:
        self._list_policies()
        namespaces = {namespace for namespace, _ in self._policies}
        specs = [self._spec(each) if _may_be_affected(each, namespaces) else b"" for each in flows]
        if len(self._marks) > MAX_REVIEWS:
            self._marks.clear()
        start = time.monotonic()
        expiries = {spec: self._marks.get(spec, _PENDING).expires for spec in specs if spec}
        for spec in sorted(expiries, key=expiries.__getitem__):
            if expiries[spec] > start or time.monotonic() - start >= seconds:
                break
            self._marks[spec] = self._review(spec)
        marks = [self._marks.get(spec, _PENDING) if spec else _Mark() for spec in specs]
        problem = ""
        if problems := [each.problem for each in marks if each.problem]:
            problem = f"{len(problems):,} not checked against staged policies: {problems[0]}"
        return Marked(list(map(_marked, flows, marks)), problem, _PENDING in marks)

    def _list_policies(self) -> None:
        if time.monotonic() - self._listed < LIST_SECONDS:
            return
        cluster, api = Cluster(self._session), f"/apis/{question.API_VERSION}"
        items = cluster.items("stagedpolicies", "", api, optional=True)
        if not cluster.forbidden:
            items += cluster.items("stagedclusterpolicies", "", api, optional=True)
        elif self._namespace:
            cluster.forbidden.clear()
            items = cluster.items("stagedpolicies", self._namespace, api, optional=True)
        policies = {(each["metadata"].get("namespace", ""), each["metadata"]["name"]) for each in items}
        if policies != self._policies:
            self._marks.clear()
        self._policies, self._listed, self.forbidden = policies, time.monotonic(), bool(cluster.forbidden)

    def _spec(self, flow: Flow) -> bytes:
        spec: Object = {end: self._end(flow, end) for end in ("source", "destination")}
        spec["protocol"] = _PROTOCOLS.get(flow.protocol_identifier) or words.port(flow)
        if flow.protocol_identifier in words.WITH_PORTS:
            spec["port"] = flow.destination_transport_port
        namespace, _, name = words.service(flow).partition("|")[0].partition("/")
        if name:
            spec["service"] = {"namespace": namespace, "name": name}
        domain = "" if flow.destination_pod_name or name else flow.destination_domain_name
        return msgspec.json.encode([spec, domain])

    def _end(self, flow: Flow, end: str) -> Object:
        """Return the flow's Pod, another replica if it is gone, or the address if there is no visible Pod."""
        namespace, name, ip = (getattr(flow, f"{end}_{key}") for key in ("pod_namespace", "pod_name", "ip"))
        pods = self._cluster.named("pods", namespace) if name else {}
        if not name or name == HIDDEN:
            return {"ip": ip}
        if not _addresses(pods.get(name, {})):
            workload = workload_name(name)
            replicas = (
                each for each in pods if each.startswith(workload) and workload_name(each) == workload
            )
            name = next((each for each in replicas if _addresses(pods[each])), name)
        for address in _addresses(pods.get(name, {}))[1:]:
            if (":" in address) == (":" in ip):  # a review by name would use the Pod's first family
                return {"ip": address}
        return {"pod": {"namespace": namespace, "name": name}}

    def _review(self, spec: bytes) -> _Mark:
        expires = time.monotonic() + REVIEW_SECONDS
        connection, domain = msgspec.json.decode(spec)
        try:
            status = self._status(connection)
            if domain and _needs_allowed_name(status):
                by_name = self._status(connection | {"destination": {"fqdn": domain}})
                if by_name.get("staged", by_name)["egress"]["verdict"] == "Allowed":
                    status["staged"]["egress"]["verdict"] = "Allowed"
        except CommandError as error:
            return _Mark(UNCHECKED, problem=str(error), expires=expires)
        for verdict, mark in (("Denied", WOULD_DROP), ("Unknown", MAY_DROP)):
            for direction in ("egress", "ingress"):
                staged = status.get("staged", status)[direction]
                if staged["verdict"] == verdict and status[direction]["verdict"] not in (verdict, "Denied"):
                    return _Mark(mark, _responsible(staged), expires=expires)
        verdicts = {status.get("staged", status)[direction]["verdict"] for direction in ("egress", "ingress")}
        return _Mark(expires=expires, allowed=verdicts == {"Allowed"})

    def _status(self, connection: Object) -> Object:
        status: Object = question.ask(self._session, connection, self._namespace)["status"]
        return status


def _needs_allowed_name(status: Object) -> bool:
    """Return whether the staged egress verdict is unknown only because Allow rules may match.

    A recorded name cannot rule out a Drop rule, whose own name may resolve to the same address.
    """
    egress = status.get("staged", {}).get("egress", {})
    actions = {each.get("action") for each in egress.get("rules", ()) if each["answer"] == "MayFit"}
    return egress.get("verdict") == "Unknown" and actions == {"Allow"}


def _may_be_affected(flow: Flow, namespaces: set[str]) -> bool:
    own = ("", flow.source_pod_namespace, flow.destination_pod_namespace)  # "" stands for cluster policies
    return not namespaces.isdisjoint(own) and not words.denied(flow)


def _addresses(pod: Object) -> list[str]:
    status = pod.get("status", {})
    ended = status.get("phase") in ("Succeeded", "Failed")
    return [] if ended else [each["ip"] for each in status.get("podIPs") or ()]


def _responsible(direction: Object) -> str:
    """Name the staged policy that denies, isolates, or passes the connection on to a denying rule."""
    rules = [each for each in direction.get("rules", ()) if each.get("staged")]
    isolating = direction.get("isolating", ())
    matching = [each for each in rules if each["answer"] in ("Fits", "MayFit") or each["policy"] in isolating]
    return policy_text(matching[-1]["policy"]) if matching else "policies"


def _marked(flow: Flow, mark: _Mark) -> Flow:
    if not mark.verdict:
        return flow
    return MarkedFlow(**asdict(flow), staged_verdict=mark.verdict, staged_policy=mark.policy)
