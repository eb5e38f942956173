"""Measure Suricata's overhead per request: ``python -m benchmarks.layer7`` (root, Open vSwitch, Suricata).

Two Pods run on one lab node. A layer 7 rule allows one server port and a plain rule another. The ports are
measured alternately, and the medians are printed:

    requests/s, plain/s   small GETs over 16 keep-alive connections, with and without Suricata
    added ms              latency that Suricata adds to a single request
"""

from __future__ import annotations

import asyncio
import sys
import time
from contextlib import ExitStack
from statistics import median

from aiohttp import web

from benchmarks import common
from lab.apply import apply_all
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.layer7lab import answered, connect, enforce, policy
from tests.e2e.policysets import namespace_manifest, pod_manifest
from tests.support.lab import running_lab

ROW = "layer 7, HTTP"
COLUMNS = ("requests/s", "plain/s", "added ms")
INSPECTED, PLAIN = 8080, 8081
TURNS, SECONDS, CONNECTIONS = 7, 0.5, 16
REQUEST = b"GET /api/orders HTTP/1.1\r\nHost: shop.test\r\n\r\n"


def _rounds(client: LabPod, server: LabPod, port: int, connections: int) -> list[float]:
    """Send rounds of one request per connection and return each round's duration in seconds."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(connect(client, server.ips[0], port)) for _ in range(connections)]
        taken: list[float] = []
        end = time.perf_counter() + common.size(SECONDS, smoke=0)
        while (began := time.perf_counter()) < end or not taken:
            for sock in sockets:
                sock.sendall(REQUEST)
            if not all(sock.recv(4096).startswith(b"HTTP/1.1 200") for sock in sockets):
                sys.exit("a request was not answered")
            taken.append(time.perf_counter() - began)
        return taken


def _compare(client: LabPod, server: LabPod) -> common.Row:
    with connect(client, server.ips[0], INSPECTED) as sock:
        if answered(sock, "GET /admin"):
            sys.exit("the layer 7 rule is not enforced")
    rates: dict[int, list[float]] = {INSPECTED: [], PLAIN: []}
    single: dict[int, list[float]] = {INSPECTED: [], PLAIN: []}
    for port in (INSPECTED, PLAIN) * common.size(TURNS, smoke=1):
        single[port] += _rounds(client, server, port, 1)
        taken = _rounds(client, server, port, CONNECTIONS)
        rates[port].append(CONNECTIONS * len(taken) / sum(taken))
    added = 1000 * (median(single[INSPECTED]) - median(single[PLAIN]))
    return {"requests/s": median(rates[INSPECTED]), "plain/s": median(rates[PLAIN]), "added ms": added}


async def _measure(lab: Lab) -> common.Row:
    allowed = {"method": "GET", "host": "shop.test", "path": "/api/*"}
    rules = policy("ingress", "b", [{"http": allowed}], ports=[{"port": INSPECTED}])
    rules["spec"]["ingress"].append({"action": "Allow", "ports": [{"port": PLAIN}]})
    async with lab.client() as api:
        await apply_all(api, [namespace_manifest("x"), pod_manifest("x", "a"), pod_manifest("x", "b")])
        pods = {pod.name: pod for pod in await lab.wait_pods_ready(api, ["x/a", "x/b"])}
        await enforce(api, rules)
    command = ("nsenter", f"--net={pods['b'].netns}", sys.executable, "-m", "benchmarks.layer7", "--serve")
    server = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    try:
        assert server.stdout is not None
        async with common.waiting_for("the HTTP server to start"):
            await server.stdout.readline()
        return _compare(pods["a"], pods["b"])
    finally:
        server.kill()
        await server.wait()


async def _serve() -> None:
    async def answer(request: web.BaseRequest) -> web.Response:
        return web.Response()

    for port in (INSPECTED, PLAIN):
        await asyncio.get_running_loop().create_server(web.Server(answer, access_log=None), port=port)
    print("listening", flush=True)
    await asyncio.Event().wait()


def measure() -> common.Row:
    with running_lab("bench-l7", nodes=1, feature_gates={"L7NetworkPolicy": True}) as lab:
        return asyncio.run(_measure(lab))


def main() -> None:
    if sys.argv[1:] == ["--serve"]:
        asyncio.run(_serve())
        return
    arguments = common.parser("What Suricata costs a request.", [ROW]).parse_args()
    common.run(f"Layer 7; {common.conditions()}", ("row", *COLUMNS), [ROW], lambda *_: measure(), arguments)


if __name__ == "__main__":
    main()
