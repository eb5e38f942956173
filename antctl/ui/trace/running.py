"""Makes a Traceflow, follows it to its end, and deletes it, as ``antctl traceflow`` does."""

from __future__ import annotations

import asyncio
import secrets
from contextlib import aclosing, suppress
from typing import Any

import msgspec

from antctl.commands.traceflow import GRACE, OVER, TIMEOUT
from antctl.errors import CommandError
from antctl.traceflow import request
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.reachability.grid import traffic_of
from client.errors import ApiError, ConnectionFailed
from client.resources import TRACEFLOWS
from client.watch import watch
from runtime.tasks import OnCrash

KEPT = 50
LIVE_TIMEOUT = 60  # seconds
MODES = {"": (), "live": (request.LIVE,), "dropped": (request.LIVE, request.DROPPED)}


async def start(cluster: Cluster, source: str, destination: str, port: str, mode: str) -> str:
    """Its name in `Cluster.own_traces`. Raises CommandError, ApiError, ConnectionFailed."""
    if not mode and not (source and destination):
        raise CommandError("Name a source and a destination, as NAMESPACE/NAME.")
    flags = {"source": source, "destination": destination, "flow": _flow(cluster, source, destination, port)}
    try:
        _, spec = request.spec(
            flags | dict.fromkeys(MODES[mode], ""), lambda *key: key in cluster.pods.objects
        )
    except CommandError as error:
        raise CommandError(str(error).removeprefix(f"{request.PROBLEM}: ")) from None
    spec["timeout"] = LIVE_TIMEOUT if mode else int(TIMEOUT)
    name = f"ui-{secrets.token_hex(4)}"
    body = {
        "apiVersion": TRACEFLOWS.api_version,
        "kind": "Traceflow",
        "metadata": {"name": name},
        "spec": spec,
    }
    trace = cluster.own_traces[name] = msgspec.json.decode(await cluster.rest.create(TRACEFLOWS.path(), body))
    if len(cluster.own_traces) > KEPT:
        del cluster.own_traces[next(iter(cluster.own_traces))]
    cluster.tasks.start("traceflow", lambda: _follow(cluster, trace), OnCrash.REPORT)
    return name


def _flow(cluster: Cluster, source: str, destination: str, port: str) -> str:
    namespace, _, name = (source or destination).rpartition("/")
    pod = cluster.pods.objects.get((namespace or "default", name))
    own = pod.status.pod_ips if pod else None
    words = ["ipv6"] if ":" in source + destination or (own and all(":" in each.ip for each in own)) else []
    if traffic := traffic_of(port):
        protocol = str(traffic.protocol).lower()
        if protocol not in request.PROTOCOLS:
            raise CommandError(f"A Traceflow is of TCP, UDP or ICMP, not of {traffic.protocol}.")
        words.append(f"{protocol},{protocol}_dst={traffic.port}" if traffic.port else protocol)
    return ",".join(words)


async def _follow(cluster: Cluster, trace: dict[str, Any]) -> None:
    name = trace["metadata"]["name"]
    events = watch(cluster.rest, TRACEFLOWS.path(), {"watch": "1", "fieldSelector": f"metadata.name={name}"})
    reason = "No result came in time: see whether controller and agents are healthy."
    try:
        async with asyncio.timeout(trace["spec"]["timeout"] + GRACE), aclosing(events):
            async for batch in events:
                if batch[-1].type != "ERROR":
                    trace.update(msgspec.json.decode(batch[-1].object))
                cluster.changes.tell()
                if trace.get("status", {}).get("phase") in OVER:
                    return
    except (TimeoutError, ApiError, ConnectionFailed) as error:
        reason = str(error) or reason
    finally:
        with suppress(ApiError, ConnectionFailed):
            await cluster.rest.delete(TRACEFLOWS.path(name))
    trace["status"] = {**trace.get("status", {}), "phase": "Failed", "reason": reason}
    cluster.changes.tell()
