"""A lab with a small shop in it, and traffic."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from client.rest import RestClient
from lab import apply, pods
from lab.handle import Lab
from runtime import manifestfiles
from tests.support.lab import command, running_lab

PODS = {
    "office/client": ("node-1", [80]),
    "shop/web": ("node-2", [80, 9090]),
    "shop/db": ("node-1", [5432]),
    "payments/gateway": ("node-2", [8443]),
    "monitoring/prometheus": ("node-1", [9090]),
}


class Scene:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    def api(self, work: Callable[[RestClient], Awaitable[Any]]) -> Any:
        """In a thread, because Playwright has the event loop of this one."""

        async def run() -> Any:
            async with self.lab.client() as client:
                return await work(client)

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, run()).result()

    def get(self, path: str) -> Any:
        return self.api(lambda client: client.request("GET", path)).json()

    def apply(self, manifest: str) -> None:
        self.api(lambda client: apply.apply_all(client, manifestfiles.parse(manifest, "the test")))

    @contextmanager
    def having(self, manifest: str) -> Iterator[None]:
        self.apply(manifest)
        try:
            yield
        finally:
            for document in manifestfiles.parse(manifest, "the test"):
                self.api(lambda client, each=document: apply.Applier(client).delete(each))

    @contextmanager
    def without(self, process: str) -> Iterator[None]:
        self.lab.stop_process(process)
        try:
            yield
        finally:
            self.lab.start_process(process)

    def reaches(self, source: str, destination: str) -> bool:
        """With real packets."""
        line = [command("antrea-lab"), "probe", "--name", self.lab.name, source, destination]
        done = subprocess.run(line, capture_output=True, text=True)
        assert not done.stderr, done.stderr
        return done.returncode == 0

    def fill(self) -> None:
        spaces = [pods.namespace(name) for name in {key.split("/")[0] for key in PODS}]
        self.api(lambda client: apply.apply_all(client, spaces))
        self.apply(Path(__file__).with_suffix(".yaml").read_text())
        made = [
            pods.pod(key, {"app": key.split("/")[1]}, [("TCP", port) for port in ports], node)
            for key, (node, ports) in PODS.items()
        ]
        self.api(lambda client: apply.apply_all(client, made))
        self.api(self.lab.wait_pods_ready)
        for source, destination in (
            ("shop/web", "shop/db:5432"),
            ("shop/web", "office/client:80"),
            ("office/client", "payments/gateway:8443"),
        ):
            self.reaches(source, destination)


@contextmanager
def shop() -> Iterator[Scene]:
    with running_lab("ui", flows=True, feature_gates={"NodeLatencyMonitor": True}) as lab:
        scene = Scene(lab)
        scene.fill()
        yield scene
