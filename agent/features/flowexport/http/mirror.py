"""Watch the l7-export annotation, and mirror the annotated Pods' TCP packets to Suricata.

Each packet is copied once, even between two annotated Pods, with its pre-DNAT addresses. Thus both directions
agree, and an event's 5-tuple matches conntrack's.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import msgspec

from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.client import FlowProgrammer
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.results import ProgrammerError
from agent.datapath.pipeline.undo_dnat import REQUEST, TRANSLATED_REQUESTS, undo_dnat
from agent.features.flowexport.flows import detour
from agent.features.flowexport.http import OFPORT
from agent.net.model import PodInterface
from client.informer import Informer
from runtime import log
from runtime.health import Severity
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

ANNOTATION = "visibility.antrea.io/l7-export"
DIRECTIONS = ("ingress", "egress", "both")


class _Annotations(msgspec.Struct):
    direction: str | None = msgspec.field(default=None, name=ANNOTATION)


class _Meta(msgspec.Struct):
    annotations: _Annotations | None = None


class _Object(msgspec.Struct):
    metadata: _Meta


def _read(raw: bytes | msgspec.Raw) -> str | None:
    found = (msgspec.json.decode(raw, type=_Object).metadata.annotations or _Annotations()).direction
    return None if found is None else found[:40].lower()


def _annotated(kind: str) -> Informer[str]:
    def check(key: str, before: str | None, now: str | None) -> None:
        if now is not None and now not in DIRECTIONS:
            logger.error("%s %s has %s=%r: write ingress, egress or both", kind, key, ANNOTATION, now)

    table = Informer(kind, _read)
    table.on_object(check)
    return table


class Mirror:
    def __init__(self, programmer: FlowProgrammer, interfaces: InterfaceStore) -> None:
        self.pods, self.namespaces = _annotated("Pod"), _annotated("Namespace")
        self.needed = asyncio.Event()  # while a pod's packets are copied
        self._programmer = programmer
        self._build = programmer.builder(Category.FLOW_EXPORT)
        self._interfaces = interfaces
        self._mirrored: set[tuple[PodInterface, str]] = set()
        self._unsent = False  # whether their flows still need a commit
        self._loop = ReconcileLoop(
            "http-mirror", self._reconcile, expected=(ProgrammerError,), severity=Severity.WARNING
        )
        self.pods.on_change(self._loop.trigger)
        self.namespaces.on_change(self._loop.trigger)
        interfaces.subscribe(lambda _: self._loop.trigger())

    async def run(self) -> None:
        await self._loop.run()

    async def _reconcile(self) -> None:
        before, self._mirrored = self._mirrored, set(self._chosen())
        async for pod, _ in paced(before - self._mirrored):
            self._programmer.remove_owner(f"l7-export/{pod.name}")
        async for pod, direction in paced(self._mirrored - before):
            self._programmer.set_flows(f"l7-export/{pod.name}", list(self._flows(pod, direction)))
        (self.needed.set if self._mirrored else self.needed.clear)()
        self._unsent |= before != self._mirrored
        if self._unsent:
            await self._programmer.commit()
            self._unsent = False

    def _chosen(self) -> Iterator[tuple[PodInterface, str]]:
        for pod in self._interfaces:
            inherited = self.namespaces.objects.get(pod.namespace, "")
            direction = self.pods.objects.get(f"{pod.namespace}/{pod.pod}", inherited)
            if direction in DIRECTIONS and pod.ofport > 0:
                yield pod, direction

    def _flows(self, pod: PodInterface, direction: str) -> Iterator[Flow]:
        build, table, copy, done = self._build, t.L3_FORWARDING, a.output(OFPORT), r.MIRRORED.load(1)
        for ip in pod.ips:
            tcp = (m.protocol(f.PROTO_TCP, ip.version), r.MIRRORED.match(0))
            as_asked = a.clone(undo_dnat(ip.version) + copy)
            for side, requests, replies in (
                ("ingress", m.nw_dst(ip), m.in_port(pod.ofport)),
                ("egress", m.nw_src(ip), m.nw_dst(ip)),
            ):
                if direction in (side, "both"):
                    yield detour(build, table, *tcp, requests, REQUEST, do=(copy, done))
                    for translated in TRANSLATED_REQUESTS:
                        yield detour(build, table, *tcp, requests, translated, do=(as_asked, done), above=1)
                    yield detour(build, table, *tcp, replies, m.ct_state("+rpl+trk"), do=(copy, done))
