"""Flows of a generated application, in a real flow store that ``antctl ui`` can read."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from aiohttp import web
from anyio.from_thread import start_blocking_portal

from apis.flow.record import Flow
from apiserver.request import Context
from tests.aggregator.store.shop import decided, flow, put, serving
from tests.antctl.server import write_kubeconfig
from tests.antctl.ui.browser import Served, served

CALLS = {
    "frontend": {"cart": 7070, "catalog": 3550, "checkout": 5050, "recommendation-service": 8080},
    "checkout": {"cart": 7070, "payment": 50051, "email": 25, "shipping": 50051},
    "recommendation-service": {"catalog": 3550},
    "cart": {"redis": 6379},
    "catalog": {"postgres": 5432},
}


def application(copies: int, one_namespace: bool = False) -> Iterator[Flow]:
    """Yield the flows of ten workloads per copy, with two replicas each. The copies also call each other."""

    def pod(copy: int, name: str, replica: str = "x2x9k") -> str:
        workload = f"all/{name}{copy}" if one_namespace else f"team-{copy}/{name}"
        return f"{workload}-7d4b9c8f5-{replica}"

    for copy in range(copies):
        for client, servers in CALLS.items():
            labels = f'{{"app":"{client}"}}'
            for server, port in servers.items():
                for replica in ("x2x9k", "b5zzq"):
                    yield flow(
                        pod(copy, client, replica),
                        pod(copy, server),
                        port,
                        port * 90,
                        source_pod_labels=labels,
                    )
        yield flow(pod(copy, "payment"), "192.0.2.53", 53, protocol_identifier=17)
        if copy:
            yield flow(pod((copy - 1) // 3, "checkout"), pod(copy, "frontend"), 443, 9000 * copy**2)
        if copy % 7 == 0:
            yield flow(pod(copy, "frontend"), pod(0, "postgres"), 5432, 60, **decided("ingress", 2))


async def _empty_cluster(ctx: Context) -> web.StreamResponse:
    if ctx.info.name and not ctx.info.subresource:
        raise web.HTTPNotFound
    if ctx.info.verb != "watch":
        empty = [] if ctx.info.subresource else {"metadata": {"resourceVersion": "1"}, "items": []}
        return web.json_response(empty)
    response = web.StreamResponse(headers={"Content-Type": "application/json"})
    await response.prepare(ctx.http)
    while ctx.http.transport is not None:
        await asyncio.sleep(0.5)
    return response


@contextmanager
def ui_with(folder: Path, *flows: Flow) -> Iterator[Served]:
    with start_blocking_portal() as thread, thread.wrap_async_context_manager(serving(folder)) as store:
        store.server.fallback = _empty_cluster
        thread.call(put, store.store, *flows)
        with served("antctl", "-k", str(write_kubeconfig(folder / "kubeconfig", store.url))) as ui:
            yield ui
