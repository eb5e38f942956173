"""Continue a Traceflow in the cluster for which its packet has left.

Clusters share no Traceflow tags. So a live-traffic Traceflow waits at the destination Pod while the first
Traceflow is repeated. An unusual TTL distinguishes the injected packet from the source's real traffic.
"""

from __future__ import annotations

import copy
import itertools
import time
from contextlib import ExitStack
from typing import Any

from antctl.api.session import Session
from antctl.connections import peerclusters
from antctl.errors import CommandError
from antctl.output import decode
from antctl.traceflow.api import GRACE, OVER, TraceflowAPI
from antctl.traceflow.steps import steps_of
from apis.antrea.traceflows import TO_OTHER_CLUSTER

Document = dict[str, Any]

TTL, MAX_HOPS = 200, 16
MAX_RECEIVERS = 4  # each uses one of the other cluster's few tags


def leaves_cluster(trace: Document) -> bool:
    return _observed(trace, "componentInfo") == TO_OTHER_CLUSTER


def _observed(trace: Document, field: str) -> str:
    """Return the last observed value of a field."""
    steps = [step for result in trace.get("status", {}).get("results") or () for step in steps_of(result)]
    return next((str(step[field]) for step in reversed(steps) if step.get(field)), "")


def follow(members: peerclusters.Members, trace: Document, seconds: float) -> Document:
    """Return the Traceflow with the other cluster's results, or with the reason why they are missing."""
    try:
        with ExitStack() as cleanup:
            return _Continuation(members, trace, seconds, cleanup).run()
    except CommandError as error:
        status = trace["status"]
        return trace | {"status": status | {"reason": f"{status.get('reason')}. Not traced further: {error}"}}


class _Continuation:
    def __init__(
        self, members: peerclusters.Members, trace: Document, seconds: float, cleanup: ExitStack
    ) -> None:
        self._members, self._first, self._seconds, self._cleanup = members, trace, seconds, cleanup
        self._local = TraceflowAPI(members.local)
        self._peers = peerclusters.connected(members.local)
        self._names = (f"{trace['metadata']['name']}-{number}" for number in itertools.count(1))
        self._sent: dict[str, Document] = {}  # the latest local Traceflow, by destination IP
        self._receivers: dict[str, tuple[str, str, TraceflowAPI]] = {}  # by name: IP, cluster and client

    def run(self) -> Document:
        trace, deadline = self._first, time.monotonic() + self._seconds
        while time.monotonic() < deadline:
            if leaves_cluster(trace):  # a Service may choose another endpoint each time
                self._expect(trace)
            trace = self._repeat()
            if joined := self._poll():
                return joined
        reason = (
            "Traceflow timeout: the packet left for another cluster, and was not seen there. Check "
            "`antctl mc status`; for a Service with many endpoints, trace to one of them"
        )
        return self._first | {"status": self._first["status"] | {"phase": "Failed", "reason": reason}}

    def _repeat(self) -> Document:
        name, spec = next(self._names), copy.deepcopy(self._first["spec"])
        spec.setdefault("packet", {}).setdefault("ipHeader", {})["ttl"] = TTL
        self._local.create(name, spec)
        try:
            return self._local.wait(name, self._seconds + GRACE)
        finally:
            self._local.delete(name)

    def _expect(self, trace: Document) -> None:
        """Start live-traffic Traceflows at the Pods that can receive the packet."""
        ip = _observed(trace, "translatedDstIP") or trace["spec"]["destination"]["ip"]
        if ip in self._sent:
            return
        self._sent[ip] = trace
        cluster = next((peer.id for peer in self._peers if peer.has(ip)), None)
        if cluster is None:
            raise CommandError(f"no ClusterInfoImport has the address {ip}")
        session, own = self._members.session(cluster), peerclusters.member_id(self._members.local)
        translated = next(
            (peer.nat_address for peer in peerclusters.connected(session) if peer.id == own), ""
        )
        source = {"ip": translated or _observed(trace, "srcPodIP")}
        if not (pods := _pods_at(session, ip)):
            raise CommandError(f"cluster {cluster} has no Pod behind the address {ip}")
        for pod in pods[: MAX_RECEIVERS - len(self._receivers)]:
            spec = {
                "source": source,
                "destination": {"namespace": pod["namespace"], "pod": pod["name"]},
                "liveTraffic": True,
                "timeout": self._first["spec"].get("timeout"),
            }
            self._receive(ip, cluster, TraceflowAPI(session), spec)

    def _receive(self, ip: str, cluster: str, api: TraceflowAPI, spec: Document) -> None:
        name = next(self._names)
        api.create(name, spec)
        self._cleanup.callback(api.delete, name)
        self._receivers[name] = ip, cluster, api

    def _poll(self) -> Document | None:
        """Return the combined Traceflow if a receiver has seen the packet."""
        for name, (ip, cluster, api) in list(self._receivers.items()):
            received = api.wait(name, 0)
            status = received.get("status", {})
            if status.get("phase") not in OVER:
                continue
            if TTL - MAX_HOPS < status.get("capturedPacket", {}).get("ipHeader", {}).get("ttl", 0) <= TTL:
                results = [each | {"node": f"{cluster}/{each['node']}"} for each in status["results"]]
                return self._first | {
                    "status": {
                        "phase": status["phase"],
                        "reason": f"In cluster {cluster}: {status.get('reason', '')}",
                        "results": self._sent[ip]["status"]["results"] + results,
                    }
                }
            if status["phase"] == "Failed" and not status.get("reason", "").startswith("Traceflow timeout"):
                raise CommandError(f"the Traceflow in cluster {cluster} failed: {status.get('reason')}")
            del self._receivers[name]
            self._receive(ip, cluster, api, received["spec"])
        return None


def _pods_at(session: Session, ip: str) -> list[Document]:
    """Return references to the Pod that has the IP, or to the endpoints of the Service that has it."""

    def items(path: str, **query: str) -> list[Document]:
        return decode(session.resource(path, query)).get("items") or []

    pods = items("/api/v1/pods", fieldSelector=f"status.podIP={ip}")
    return [pod["metadata"] for pod in pods if pod["status"].get("phase") not in OVER] or [
        endpoint["targetRef"]
        for service in items("/api/v1/services")
        if ip in (service["spec"].get("clusterIPs") or ())
        for part in items(
            f"/apis/discovery.k8s.io/v1/namespaces/{service['metadata']['namespace']}/endpointslices",
            labelSelector=f"kubernetes.io/service-name={service['metadata']['name']}",
        )
        if part["addressType"] == "IPv4"
        for endpoint in part.get("endpoints") or ()
        if endpoint.get("targetRef", {}).get("kind") == "Pod"
    ]
