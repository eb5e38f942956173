"""The cluster of ``deployed``, and what all of its steps share."""

from __future__ import annotations

import asyncio
import json
import ssl
import subprocess
import urllib.error
import urllib.request
from contextlib import suppress
from pathlib import Path
from typing import Any

from client.errors import ApiError
from client.resources import (
    PODS,
)
from tests.kubernetes.cluster import CONTROLLERS, Cluster
from tests.kubernetes.kubelet import Kubelet
from tests.support.patience import stretched
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[2]
NODE, ADDRESS, POD_CIDR = "node-1", "10.88.0.1", "10.89.0.0/24"
WORKLOADS = (
    "deployment-controller",
    "replicaset-controller",
    "daemonset-controller",
    "endpointslice-controller",
    "serviceaccount-token-controller",
)
PATIENCE = 60.0


def sh(*words: str, env: dict[str, str] | None = None) -> str:
    done = subprocess.run(
        words, capture_output=True, text=True, timeout=stretched(60), env=env, cwd=ROOT, check=False
    )
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return done.stdout


def fetch(request: urllib.request.Request) -> Any:
    # The agent's certificate is new at each start; who wants to verify it finds it in AntreaAgentInfo.
    context = ssl._create_unverified_context()
    with urllib.request.urlopen(request, timeout=stretched(10), context=context) as answer:
        return json.loads(answer.read())


def _line(verb: str, reference: dict[str, str]) -> str:
    resource = reference["resource"]
    if reference.get("subresource"):
        resource += "/" + reference["subresource"]
    return f"{verb} {reference.get('apiGroup', '')}/{resource} {reference.get('name', '')}".rstrip()


class Scenario:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.cluster = Cluster(
            directory / "cluster",
            controllers=(*CONTROLLERS, *WORKLOADS),
            arguments=("--enable-aggregator-routing=true",),
        )
        self.kubelet = Kubelet(self.cluster, directory / "node", NODE, ADDRESS)
        self.result: dict[str, Any] = {}

    async def expect(self, check: Any, what: str) -> Any:
        """Return the first true result of ``check``. Fail with its log as soon as a container exits."""

        def log(name: str) -> str:
            return self.kubelet.log(*name.split("/"))

        async def probe() -> Any:
            result = None
            with suppress(ApiError):
                result = await check()
            if not result:
                for name, process in self.kubelet.processes.items():
                    assert process.poll() is None, f"{name} ended with {process.returncode}:\n{log(name)}"
            return result

        return await eventually(
            probe, lambda: "\n".join([what, *(f"{name}:\n{log(name)}" for name in self.kubelet.processes)])
        )

    async def started(self, component: str, namespace: str = "kube-system") -> dict[str, Any]:
        """The Pod of a component, running and ready as its probes say."""
        path, query = PODS.path(namespace=namespace), {"labelSelector": f"component={component}"}

        async def made() -> Any:
            return (await self.cluster.get(path, **query))["items"]

        pod = (await self.expect(made, f"Kubernetes makes the Pod of {component}"))[0]
        for container in pod["spec"].get("initContainers", ()):
            # The kernel may have no openvswitch, and containernetworking-plugins is in the image only.
            container.setdefault("env", []).extend(
                [
                    {"name": "SKIP_LOADING_KERNEL_MODULES", "value": "1"},
                    {"name": "SKIP_CNI_BINARIES", "value": "loopback,portmap,bandwidth"},
                ]
            )
        await self.kubelet.run(pod)
        main = next(c for c in pod["spec"]["containers"] if c["name"] == component)

        async def ready() -> bool:
            return all(
                [await asyncio.to_thread(self.kubelet.probe, main, k) for k in ("liveness", "readiness")]
            )

        await self.expect(ready, f"the probes of {component} succeed")
        await self.kubelet.report_ready(pod)
        return dict(pod)

    def used(self, user: str) -> list[str]:
        """``verb group/resource name`` or ``verb /path`` of each request of a user, and of those about
        which the aggregated API asks."""
        found = []
        for event in self.cluster.audit():
            reference = event.get("objectRef", {})
            if event.get("user", {}).get("username") == user and "resource" in reference:
                found.append(_line(event["verb"], reference))
            spec = event.get("requestObject", {}).get("spec", {})
            if reference.get("resource") == "subjectaccessreviews" and spec.get("user") == user:
                if "resourceAttributes" in spec:
                    attributes = spec["resourceAttributes"]
                    found.append(
                        _line(attributes["verb"], {"apiGroup": attributes.get("group", ""), **attributes})
                    )
                else:
                    found.append("{verb} {path}".format(**spec["nonResourceAttributes"]))
        return found
