"""Makes a Traceflow, follows it to its end, and deletes it, as ``antctl traceflow`` does."""

from __future__ import annotations

import asyncio
import secrets
from contextlib import suppress
from typing import Any

import msgspec

from antctl.errors import CommandError
from antctl.traceflow import request
from antctl.traceflow.api import GRACE, NOT_SERVED, OVER, POLL, TIMEOUT
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.reachability.grid import traffic_of
from client.errors import ApiError, ConnectionFailed
from client.resources import LOCAL_TRACEFLOWS, TRACEFLOWS, Resource
from runtime.tasks import OnCrash

KEPT = 50
LIVE_TIMEOUT = 60  # seconds
MODES = {"": (), "live": (request.LIVE,), "dropped": (request.LIVE, request.DROPPED)}


async def start(cluster: Cluster, source: str, destination: str, port: str, mode: str) -> str:
    """Start a Traceflow and return its key in `Cluster.own_traces`.

    Raises CommandError, ApiError and ConnectionFailed.
    """
    if not mode and not (source and destination):
        raise CommandError("Name a source and a destination, as NAMESPACE/NAME.")
    flags = {"source": source, "destination": destination, "flow": _flow(cluster, source, destination, port)}
    name = f"ui-{secrets.token_hex(4)}"
    try:
        created = await _create(cluster, name, flags | dict.fromkeys(MODES[mode], ""))
    except CommandError as error:
        raise CommandError(str(error).removeprefix(f"{request.PROBLEM}: ")) from None
    trace = cluster.own_traces[name] = msgspec.json.decode(created)
    if len(cluster.own_traces) > KEPT:
        del cluster.own_traces[next(iter(cluster.own_traces))]
    cluster.tasks.start("traceflow", lambda: _follow(cluster, trace), OnCrash.REPORT)
    return name


def _flow(cluster: Cluster, source: str, destination: str, port: str) -> str:
    namespace, _, name = (source or destination).rpartition("/")
    pod = cluster.pods.objects.get((namespace or _default_namespace(cluster), name))
    own = pod.status.pod_ips if pod else None
    words = ["ipv6"] if ":" in source + destination or (own and all(":" in each.ip for each in own)) else []
    if traffic := traffic_of(port):
        protocol = str(traffic.protocol).lower()
        if protocol not in request.PROTOCOLS:
            raise CommandError(f"A Traceflow is of TCP, UDP or ICMP, not of {traffic.protocol}.")
        words.append(f"{protocol},{protocol}_dst={traffic.port}" if traffic.port else protocol)
    return ",".join(words)


async def _create(cluster: Cluster, name: str, flags: dict[str, str]) -> bytes:
    """Create a Traceflow, or a LocalTraceflow if that is forbidden."""

    def has_pod(namespace: str, pod: str) -> bool:
        return (namespace, pod) in cluster.pods.objects

    async def post(resource: Resource, kind: str, namespace: str, spec: dict[str, Any]) -> bytes:
        spec["timeout"] = LIVE_TIMEOUT if request.LIVE in flags else int(TIMEOUT)
        body = {"apiVersion": resource.api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        return await cluster.rest.create(resource.path(namespace=namespace), body)

    default = _default_namespace(cluster)
    try:
        return await post(
            TRACEFLOWS, "Traceflow", "", request.spec({**flags, "namespace": default}, has_pod)[1]
        )
    except ApiError as error:
        if error.status != 403:
            raise
    namespace, _, spec = request.local_spec(flags, has_pod, default)
    try:
        return await post(LOCAL_TRACEFLOWS, "LocalTraceflow", namespace, spec)
    except ApiError as error:
        if error.status == 404:
            raise CommandError(NOT_SERVED) from error
        raise


def _default_namespace(cluster: Cluster) -> str:
    return cluster.namespaces[0] if cluster.pods.restricted else "default"


async def _follow(cluster: Cluster, trace: dict[str, Any]) -> None:
    """Poll the trace until it ends, and delete it. LocalTraceflows cannot be watched."""
    namespace = trace["metadata"].get("namespace", "")
    path = (LOCAL_TRACEFLOWS if namespace else TRACEFLOWS).path(trace["metadata"]["name"], namespace)
    try:
        async with asyncio.timeout(trace["spec"]["timeout"] + GRACE):
            while trace.get("status", {}).get("phase") not in OVER:
                await asyncio.sleep(POLL)
                if (current := msgspec.json.decode(await cluster.rest.get(path))) != trace:
                    trace.update(current)
                    cluster.changes.tell()
    except (TimeoutError, ApiError, ConnectionFailed) as error:
        status = trace.get("status", {})
        waiting = "" if status.get("phase") else status.get("reason", "")
        reason = (
            str(error) or waiting or "No result came in time: see whether controller and agents are healthy."
        )
        trace["status"] = {**status, "phase": "Failed", "reason": reason}
        cluster.changes.tell()
    finally:
        with suppress(ApiError, ConnectionFailed):
            await cluster.rest.delete(path)
