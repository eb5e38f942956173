"""Allowed, denied and long-lived connections between all Nodes, which run throughout a migration."""

from __future__ import annotations

import json
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise, permutations
from pathlib import Path
from typing import NamedTuple

from tests.cluster.cluster import Cluster
from tests.deploy.image import NAME
from tests.support.waiting import wait_until

PROGRAMS = Path(__file__).with_name("programs")
POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: apps, namespace: default}
spec:
  podSelector: {matchLabels: {role: app}}
  ingress: [{from: [{podSelector: {matchLabels: {role: app}}}]}]
"""


class Event(NamedTuple):
    time: float
    pod: str
    kind: str  # pod, service, long or intrusion
    peer: str
    result: str

    def involves(self, node: str) -> bool:
        return self.pod.endswith(node) or self.peer.endswith(node)


class Probes:
    """Each Node has the Pods app-NODE and intruder-NODE. No controller owns them, so none is evicted."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._shared = cluster.directory / "probes"
        self._shared.mkdir()
        self._nodes = [node.name for node in cluster.nodes]
        self._apps = [f"app-{node}" for node in self._nodes]
        self._events: list[Event] = []
        self._offsets: dict[Path, int] = defaultdict(int)
        self._pods = [self._pod(role, node) for role in ("app", "intruder") for node in self._nodes]
        items = [*self._pods, *map(_service, self._apps)]
        cluster.kubectl("create", "-f", "-", input="\n".join(map(json.dumps, items)))
        for app in self._apps:
            address = cluster.kubectl("get", "service", app, "-o", "jsonpath={.spec.clusterIP}")
            (self._shared / f"service-{app}.ip").write_text(address)
        self.wait_until_connected()
        self.wait_for_intrusions()  # so that their absence means something later

    def restarted(self) -> set[str]:
        """Return the Nodes on which a probe's container has stopped."""
        pods = json.loads(self._cluster.kubectl("get", "pods", "-l", "role", "-o", "json"))["items"]
        return {
            pod["spec"]["nodeName"]
            for pod in pods
            for status in pod["status"]["containerStatuses"]
            if status["restartCount"] or status["lastState"] or "terminated" in status["state"]
        }

    def recreate_restarted(self) -> None:
        """Replace the Pods if one has restarted, because kubelet doubles its delay with each restart."""
        if self.restarted():
            pods = "\n".join(map(json.dumps, self._pods))
            self._cluster.kubectl("replace", "--force", "--grace-period=1", "-f", "-", input=pods)
            self.wait_until_connected()
            self.wait_for_intrusions()

    def _pod(self, role: str, node: str) -> dict:
        name, mounts = f"{role}-{node}", {"shared": self._shared, "programs": PROGRAMS}
        container = {
            "name": "probe",
            "image": NAME,
            "command": ["python3", "/programs/probe.py", name, *self._apps],
            "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
            "volumeMounts": [{"name": each, "mountPath": f"/{each}"} for each in mounts],
        }
        volumes = [{"name": each, "hostPath": {"path": str(path)}} for each, path in mounts.items()]
        return {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": {"role": role, "name": name}},
            "spec": {"nodeName": node, "containers": [container], "volumes": volumes},
        }

    def events(self, since: float) -> list[Event]:
        for path in self._shared.glob("*.log"):
            with path.open("rb") as file:
                file.seek(self._offsets[path])
                lines = [line for line in file if line.endswith(b"\n")]
            self._offsets[path] += sum(map(len, lines))
            self._events += (
                Event(float(at), *rest) for at, *rest in (line.decode().split() for line in lines)
            )
        return sorted(each for each in self._events if each.time >= since)

    def wait_until_connected(self) -> None:
        expected = {
            (pod, kind, peer)
            for pod, peer in permutations(self._apps, 2)
            for kind in ("pod", "service", "long")
        }
        began = time.monotonic()

        def missing():
            return expected - {each[1:4] for each in self.events(began) if each.result == "ok"}

        def pods():
            return f"connections between these Pods:\n{self._cluster.kubectl('get', 'pods', '-o', 'wide')}"

        wait_until(missing, pods, equals=set(), timeout=240, interval=0.5)

    def wait_for_intrusions(self) -> None:
        began = time.monotonic()
        wait_until(
            lambda: {each.pod for each in self.events(began) if each.kind == "intrusion"},
            equals=set(self._apps),
        )

    def intruded(self) -> set[str]:
        """Return the Nodes on which denied packets arrive while all allowed connections work."""
        began = time.monotonic()
        for _ in range(3):
            self.wait_until_connected()
        return {each.pod.removeprefix("app-") for each in self.events(began) if each.kind == "intrusion"}

    def addresses(self) -> dict[str, str]:
        return {app: (self._shared / f"{app}.ip").read_text() for app in self._apps}

    @contextmanager
    def recording(self) -> Iterator[Recording]:
        """Record from now until all connections work after the block."""
        began, recording = time.monotonic(), Recording()
        yield recording
        self.wait_until_connected()
        recording += self.events(began)


class Recording(list[Event]):
    def of(self, *kinds: str) -> Recording:
        return Recording(each for each in self if each.kind in kinds)

    def without(self, *nodes: str) -> Recording:
        return Recording(each for each in self if not any(map(each.involves, nodes)))

    def failures(self) -> list[Event]:
        return [each for each in self if each.result != "ok"]

    def longest_pause(self) -> float:
        """Return the most seconds between two successes of one probe."""
        times = defaultdict(list)
        for each in self:
            if each.result == "ok":
                times[each[1:4]].append(each.time)
        return max(
            (later - earlier for some in times.values() for earlier, later in pairwise(some)), default=0
        )


def _service(app: str) -> dict:
    spec = {"selector": {"name": app}, "ports": [{"port": 8080}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": app}, "spec": spec}
