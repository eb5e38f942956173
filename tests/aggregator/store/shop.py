"""Flows of a small shop, and a store that serves them."""

from __future__ import annotations

import itertools
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from aggregator import config
from aggregator.sinks.batching import BatchingSink
from aggregator.store.endpoint import FlowEndpoint
from aggregator.store.sink import FlowStore
from apis.flow.record import Flow, FlowType
from apiserver.listener import Listener
from apiserver.server import ApiServer

NOW = 1_800_000_000
HTTP = (
    '{"0":{"hostname":"www.example.com","url":"/","http_user_agent":"curl/7.68.0","http_content_type":"",'
    '"http_method":"GET","protocol":"HTTP/1.1","status":301,"length":0}}'
)
NASTY = "=cmd|\"/c calc\"!A1,'x';\r\n\x1b[2J\x9b\u202e\\ é"
_ports = itertools.cycle(range(32768, 61000))


def flow(
    source: str = "shop/web", to: str = "shop/db", port: int = 80, sent: int = 1200, **more: Any
) -> Flow:
    """A connection of its own. An end is namespace/pod, or an address outside."""
    fields: dict[str, Any] = {
        "flow_start_seconds": NOW - 5,
        "flow_end_seconds": NOW,
        "flow_type": FlowType.INTER_NODE,
        "protocol_identifier": 6,
        "source_transport_port": next(_ports),
        "destination_transport_port": port,
    }
    for name, count in {"packet": 4, "octet": sent, "reverse_packet": 3, "reverse_octet": 300}.items():
        fields[f"{name}_total_count"] = fields[f"{name}_delta_count"] = count
    for end, text, kind in (
        ("source", source, FlowType.FROM_EXTERNAL),
        ("destination", to, FlowType.TO_EXTERNAL),
    ):
        if "/" in text:
            fields[f"{end}_pod_namespace"], fields[f"{end}_pod_name"] = text.split("/")
            fields[f"{end}_ip"] = "10.244.{}.{}".format(*zlib.crc32(text.encode()).to_bytes(4))
        else:
            fields |= {f"{end}_ip": text, "flow_type": kind}
    return Flow(**fields | more)


def decided(side: str, action: int, policy: str = "", kind: int = 1, rule: str = "") -> dict[str, Any]:
    namespace, _, name = policy.rpartition("/")
    values = {"rule_action": action, "namespace": namespace, "name": name, "type": kind, "rule_name": rule}
    return {f"{side}_network_policy_{key}": value for key, value in values.items()}


async def put(sink: BatchingSink, *flows: Flow) -> None:
    sink.take(flows)
    assert await sink.flush(), sink.problem


@dataclass
class Served:
    store: FlowStore
    server: ApiServer
    port: int

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"


@asynccontextmanager
async def serving(folder: Path, port: int = 0) -> AsyncIterator[Served]:
    store = FlowStore(config.FlowStore(path=str(folder)))
    server = ApiServer(title="flows", version={})
    server.register(FlowEndpoint(store))
    listener = Listener(server)
    try:
        yield Served(store, server, (await listener.listen("127.0.0.1", port))[1])
    finally:
        await listener.close()
        await store.in_thread(store.close)
