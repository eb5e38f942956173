"""Measure how long each feature takes to work again after a fault."""

from __future__ import annotations

import asyncio
import itertools
import json
import time
from collections.abc import Awaitable, Callable, Iterable
from datetime import datetime
from functools import partial
from typing import Any

from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from lab import gates
from lab.apply import Applier, Document
from lab.errors import LabError
from lab.handle import Lab
from lab.pods import pod
from lab.shell import run
from tests.chaos import hosts
from tests.chaos.pools import with_pools
from tests.chaos.schedule import NODES
from tests.chaos.traffic import Path, Traffic, connect
from tests.chaos.verdicts import Needs
from tests.e2e.upgrades import document, pods
from tests.support.multicast import Host

GIVE_UP = 150.0  # seconds
ADVERTISED_IP = "198.18.0.80"  # of a Service with one endpoint, on node-3; as in manifests/features.yaml
NOTICE_AFTER = 30.0
Check = Callable[[], Awaitable[object]]
_serials = itertools.count(1)


async def require(name: str, check: Check) -> None:
    """Poll until the check returns a true value. Raises LabError after GIVE_UP seconds."""
    last_error, notice = "", time.monotonic() + NOTICE_AFTER
    try:
        async with asyncio.timeout(GIVE_UP):
            while True:
                try:
                    if await check():
                        return
                except (ApiError, ConnectionFailed, LabError, OSError) as error:
                    last_error = f": {error!r}"
                if time.monotonic() > notice:
                    notice += GIVE_UP
                    print(f"still waiting for {name}{last_error}", flush=True)
                await asyncio.sleep(0.5)
    except TimeoutError:
        raise LabError(f"gave up waiting for {name} after {GIVE_UP:g} s{last_error}") from None


class Recovery:
    """One round of checks. Each needs evidence from after this object was created."""

    def __init__(self, lab: Lab, client: RestClient, traffic: Traffic, restore_pods: Check) -> None:
        self.seconds: dict[str, float] = {}
        self.failures: list[str] = []
        self._lab, self._client, self._traffic = lab, client, traffic
        self._restore_pods = restore_pods
        self._applier = Applier(client)
        self._name = f"check-{next(_serials)}"
        self._began, self._began_wall = time.monotonic(), time.time()
        self._created: list[Document] = []
        self._mirrored: int | None = None
        self._served: set[str] = set()  # the nodes whose new Pod has answered

    async def measure(self) -> None:
        """Check all features on all nodes. Fills ``seconds`` and ``failures``."""
        checks: dict[str, Check] = {
            "new policy": self._policy_is_realized,
            "TrafficControl": self._packets_are_mirrored,
            "PacketCapture": self._capture_completes,
            "latency reports": self._latency_is_reported,
            "flow records": self._flows_are_stored,
        }
        checks |= {f"new Pod on {node}": partial(self._pod_serves, node) for node in NODES}
        checks |= {path.name: partial(self._passes, path) for path in self._traffic.allowed}
        if gates.has_bgp(self._lab.directory.facts()):
            checks["BGP"] = self._routes_are_advertised
        await self._run(checks)

    async def measure_changes(self, nodes: Iterable[str]) -> None:
        """Check only a new Pod, Service and policy on these nodes, while the others have faults."""
        await self._run(
            {f"changes on {node} during a fault": partial(self._policy_closes_pod, node) for node in nodes}
        )

    async def _run(self, checks: dict[str, Check]) -> None:
        await asyncio.gather(*itertools.starmap(self._time, checks.items()))
        await require("the deletion of the checks' objects", self._delete_objects)

    async def _time(self, name: str, check: Check) -> None:
        try:
            await require(name, check)
            self.seconds[name] = round(time.monotonic() - self._began, 1)
        except LabError as error:
            self.failures.append(str(error))

    async def _delete_objects(self) -> bool:
        for manifest in self._created:
            await self._applier.delete(manifest)
        return True

    async def _get(self, path: str, **query: str) -> Any:
        return (await self._client.request("GET", path, query=query)).json()

    async def _ensure(self, manifest: Document) -> Any:
        """Create the object on the first call, and return its current state."""
        if manifest not in self._created:
            await self._applier.apply(manifest)
            self._created.append(manifest)
        collection, _ = await self._applier.path(manifest)
        return await self._get(f"{collection}/{manifest['metadata']['name']}")

    def _is_recent(self, timestamp: str | None) -> bool:
        moment = datetime.fromisoformat(timestamp).timestamp() if timestamp else 0
        return self._began_wall <= moment <= time.time() + 1

    async def _passes(self, path: Path) -> bool:
        for ip in path.seen_as if Needs.EGRESS_LIST in path.route.needs else ():
            if self._traffic.last_seen.get((path.name, ip), 0.0) < self._began:
                raise LabError(f"no connection uses {ip}")
        return self._traffic.last_passed[path.name] > self._began

    async def _policy_is_realized(self) -> bool:
        """Create it after the permanent Pods, so that the nodes that have it also know their addresses."""
        await self._restore_pods()
        spec = {"priority": 9, "appliedTo": [pods()], "ingress": [{"action": "Drop", "ports": [{"port": 9}]}]}
        status = (await self._ensure(document("NetworkPolicy", self._name, spec))).get("status", {})
        return bool(status.get("currentNodesRealized") == len(NODES))

    async def _pod_serves(self, node: str) -> bool:
        """Check that a new Pod reaches itself through a new Service, and starts with its policies."""
        name = f"{self._name}-{node}"
        state = await self._ensure(with_pools(pod(name, {"name": name, "role": "client"}, node=node)))
        spec = {"selector": {"name": name}, "ports": [{"port": 80}]}
        service = await self._ensure(document("Service", name, spec, "v1"))
        if not state.get("status", {}).get("podIP"):
            return False
        (ready,) = await self._lab.wait_pods_ready(self._client, [f"default/{name}"], timeout=0)
        denied = next(path for path in self._traffic.denied if path.name == "Antrea NetworkPolicy")
        self._traffic.send_from(Host.of(ready), denied)
        async with connect(Host.of(ready), (service["spec"]["clusterIP"], 80), 1.0):
            return True

    async def _policy_closes_pod(self, node: str) -> bool:
        """Wait until a new Pod serves, and then until a new policy rejects that connection."""
        if node not in self._served and not await self._pod_serves(node):
            return False
        self._served.add(node)
        name = f"{self._name}-{node}"
        rule = {"action": "Reject", "ports": [{"port": 80}]}
        spec = {"priority": 9, "appliedTo": [pods(name=name)], "egress": [rule]}
        await self._ensure(document("NetworkPolicy", name, spec))
        try:
            await self._pod_serves(node)
        except ConnectionRefusedError:
            return True
        return False

    async def _routes_are_advertised(self) -> bool:
        _, routes, _ = await run(
            ["ip", "-n", self._lab.directory.control_netns, "-json", "route", "show", "proto", "bird"]
        )
        nodes = {node: hosts.of_node(self._lab, node) for node in NODES}
        expected = {(each.pod_cidrs[0], each.underlay[0]) for each in nodes.values()}
        expected.add((ADVERTISED_IP, nodes["node-3"].underlay[0]))
        # A node cannot withdraw the routes through its former address. The router's timers remove them.
        next_hops = {each.underlay[0] for each in nodes.values()}
        found = {
            (route["dst"], hop["gateway"])
            for route in json.loads(routes)
            for hop in route.get("nexthops", [route])
            if hop.get("gateway") in next_hops
        }
        if found != expected:
            raise LabError(f"missing routes: {sorted(expected - found)}; stale: {sorted(found - expected)}")
        return True

    async def _packets_are_mirrored(self) -> bool:
        namespace = self._lab.directory.node_netns("node-3")
        _, link, _ = await run(["ip", "-n", namespace, "-json", "-stats", "link", "show", "mirror0"])
        count: int = json.loads(link)[0]["stats64"]["rx"]["packets"]
        before, self._mirrored = self._mirrored, count
        return before is not None and count > before

    async def _capture_completes(self) -> bool:
        await self._restore_pods()  # a capture looks up its Pods only once
        spec = {
            "source": {"pod": {"namespace": "default", "name": "db"}},
            "destination": {"pod": {"namespace": "default", "name": "web"}},
            "captureConfig": {"firstN": {"number": 2}},
        }
        capture = await self._ensure(document("PacketCapture", self._name, spec, "crd.antrea.io/v1alpha1"))
        return bool(capture.get("status", {}).get("numberCaptured") == 2)

    async def _latency_is_reported(self) -> bool:
        reports = await self._get("/apis/stats.antrea.io/v1alpha1/nodelatencystats")
        recent = sum(
            self._is_recent(target.get("lastRecvTime"))
            for report in reports["items"]
            for peer in report.get("peerNodeLatencyStats", ())
            for target in peer.get("targetIPLatencyStats", ())
        )
        return recent == len(NODES) * (len(NODES) - 1)

    async def _flows_are_stored(self) -> bool:
        """Check that the connection of each node's new Pod is in the flow store."""
        await asyncio.sleep(1.5)  # queries are expensive
        for node in NODES:
            query = {"source": f"default/{self._name}-{node}", "limit": "1"}
            if not (await self._get("/apis/flow.antrea.io/v1alpha1/flows", **query))["items"]:
                return False
        return True
