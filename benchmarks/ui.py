"""How quick ``antctl ui`` is in Chromium, with 10,000 pods and 5,000 policies in a real kube-apiserver.

Each of 100 Namespaces has 50 applications of two Pods, and a policy for each that admits the one before it.
The controller runs; no agent does, so no policy is realized. Times are the
browser's: from the navigation, or the input, to the frame that has the answer. A first page has no cache.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

from playwright.sync_api import Browser

from benchmarks import common, filling, load
from benchmarks.cluster import Process
from tests.antctl.ui.browser import DESK, Served, chromium, served
from tests.controller.control_plane import ControlPlane
from tests.kubernetes.cluster import running

NAMESPACES, APPLICATIONS = 100, 50
FILTERED = range(50, 55)  # the Namespaces that the filters search for
# Each page's path, and a selector that matches once it has loaded.
PAGES = {
    "Overview": ("/", ".tiles"),
    "Policies": ("/policies", "td a"),
    "Reachability": ("/reachability", "a.cell"),
}
ROWS = [*(f"first page: {name}" for name in PAGES), "filter: Policies", "filter: Reachability"]
COLUMNS = ("what", "median ms", "slowest ms", "MB")
UNTIL = """window.until = (selector) => new Promise((done, fail) => {
  setTimeout(() => fail(`no ${selector} at ${location}: ${document.body.innerText.slice(0, 400)}`), 120000);
  const look = () => document.querySelector(selector) ? done(performance.now()) : requestAnimationFrame(look);
  look();
});"""
FILTER = """async (text) => {
  const field = document.querySelector("main input"), began = performance.now();
  field.value = text;
  field.dispatchEvent(new Event("input"));
  return await until(`td a[href*="=${text}"]`) - began;
}"""


def _namespaces() -> range:
    return common.size(range(NAMESPACES), smoke=FILTERED[:1])


def jobs() -> Iterator[str]:
    applications = common.size(APPLICATIONS, smoke=2)

    def selecting(number: int) -> dict[str, object]:
        return {"podSelector": {"matchLabels": {"app": f"app-{number % applications}"}}}

    for space in _namespaces():
        yield load.job(("POST", "/api/v1/namespaces", json.dumps({"metadata": {"name": f"ns-{space}"}})))
    yield ""
    for space in _namespaces():
        for number in range(applications):
            rule = {"from": [selecting(number - 1)], "ports": [{"port": 8080}]}
            policy = {"metadata": {"name": f"app-{number}"}, "spec": {**selecting(number), "ingress": [rule]}}
            yield load.job(
                (
                    "POST",
                    f"/apis/networking.k8s.io/v1/namespaces/ns-{space}/networkpolicies",
                    json.dumps(policy),
                )
            )
        for number in range(2 * applications):
            container = {"name": "main", "image": "app", "ports": [{"containerPort": 8080}]}
            pod = {
                "metadata": {"name": f"pod-{number}", "labels": {"app": f"app-{number // 2}"}},
                "spec": {"nodeName": f"node-{number}", "containers": [container]},
                "status": {"phase": "Running", "podIP": f"10.0.{space}.{number + 2}"},
            }
            path, text = f"/api/v1/namespaces/ns-{space}/pods", json.dumps(pod)
            yield load.job(("POST", path, text), ("PUT", f"{path}/pod-{number}/status", text))


def times(browser: Browser, ui: Served, row: str, settle: float = 1.5) -> list[float]:
    what, _, name = row.partition(": ")
    path, selector = PAGES[name]
    with browser.new_context(viewport=DESK) as context:
        page = context.new_page()
        time.sleep(common.size(settle, smoke=0))  # Chromium is busy with a new profile for a while
        page.add_init_script(f"{UNTIL} window.there = until({selector!r});")
        page.goto(ui.address.replace("/?", f"{path}?"), timeout=120_000)
        first = page.evaluate("there")
        if what == "first page":
            return [first]
        page.wait_for_function("window.did_handshake")
        return [page.evaluate(FILTER, f"ns-{number}/") for number in FILTERED if number in _namespaces()]


def measure(kubeconfig: Path, rows: list[str], repeat: int) -> list[common.Row]:
    with chromium() as browser:
        began = time.monotonic()
        with served("antctl", "-k", str(kubeconfig)) as ui:
            times(browser, ui, ROWS[0], settle=0)
            found: list[common.Row] = [
                {"what": "from the command to the overview", "median ms": 1000 * (time.monotonic() - began)}
            ]
            for row in rows:
                samples = [each for _ in range(repeat) for each in times(browser, ui, row)]
                found.append(
                    {"what": row, "median ms": statistics.median(samples), "slowest ms": max(samples)}
                )
            return [*found, {"what": "memory", "MB": Process(ui.pid).megabytes("VmRSS")}]


async def run(arguments: argparse.Namespace) -> list[common.Row]:
    progress, rows = common.Progress(), common.chosen(ROWS, arguments.only)
    async with AsyncExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-ui-")))
        cluster = await stack.enter_async_context(
            running(scratch / "cluster", controllers=(), arguments=filling.ARGUMENTS, audit=False)
        )
        async with load.running() as generator:
            await generator.fill(
                load.administrator(cluster),
                jobs(),
                filling.CONNECTIONS,
                lambda done: progress(f"filling: {done:,} requests"),
            )
        plane = ControlPlane(scratch, cluster)
        stack.push_async_callback(plane.end)
        await plane.start_api()
        await plane.bootstrap()
        await plane.start_controller()
        progress("measuring")
        return await asyncio.to_thread(measure, cluster.kubeconfig, rows, arguments.repeat)


if __name__ == "__main__":
    parser = common.parser(__doc__, ROWS)
    parser.add_argument("--repeat", type=common.count, default=5, help="measurements per row (default 5)")
    arguments = parser.parse_args()
    measured = asyncio.run(run(arguments))
    common.finish(f"antctl ui; {common.conditions()}", COLUMNS, measured, arguments)
