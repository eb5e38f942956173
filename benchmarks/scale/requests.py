"""Count a real agent's requests in kube-apiserver's audit log (root, `tools/setup --cluster`).

    python -m benchmarks.scale.requests [--only ROW] [--json FILE] [--seconds S] [--pods N]

Each configuration is installed with antctl in a cluster of two Nodes. **all features** has the gates and
settings of every feature that can be combined with multi-cluster, but none of their custom resources.

- *watches*: those that are open after the start. Each is renewed every 5 to 10 minutes.
- *start*: from the replacement of the agent's Pod until 10 s after it is ready.
- *idle, a minute*: afterwards, without renewed watches.
- *a Pod*: while Pods start one at a time, so that no request serves several. It includes periodic requests.
"""

from __future__ import annotations

import json
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import parse_qs, urlsplit

from benchmarks import common
from tests.cluster import images, prepare
from tests.cluster.cluster import Cluster, running
from tests.combinations.catalog import Configuration, agent_settings
from tests.support import periods
from tests.support.release import CHECKOUT

CONFIGURATIONS = {
    "default": {},
    "all features": agent_settings(*Configuration("encap", "ipv4", ("multicluster",)).features),
}
COLUMNS = ("request", "watches", "start", "idle, a minute", "a Pod")
NODE = "node-1"
AGENT = (
    "--namespace=kube-system",
    "--selector=component=antrea-agent",
    f"--field-selector=spec.nodeName={NODE}",
)
POD_LABEL = "benchmark=requests"
Event = dict[str, Any]


def assignments(settings: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    """Yield nested settings as values for `antctl install --set`."""
    for key, value in settings.items():
        if isinstance(value, dict):
            yield from assignments(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}={value if isinstance(value, str) else json.dumps(value)}"


def describe(event: Event) -> str:
    """Return a request's verb, resource and field selector, and its status if it failed."""
    url, target = urlsplit(event["requestURI"]), event.get("objectRef", {})
    resource = "/".join(filter(None, (target.get("resource"), target.get("subresource")))) or url.path
    words = [event["verb"], resource, *parse_qs(url.query).get("fieldSelector", ())]
    if (status := event.get("responseStatus", {}).get("code", 200)) >= 400:
        words.append(f"({status})")
    return " ".join(words)


def count(events: Iterable[Event], divisor: float = 1) -> dict[str, float]:
    counts = Counter(map(describe, events))
    return {request: number if divisor == 1 else number / divisor for request, number in counts.items()}


class AuditLog:
    """Reads the requests of one agent Pod. A watch is logged when it opens and when it ends."""

    def __init__(self, cluster: Cluster, pod: str) -> None:
        self._path, self._pod = cluster.plane.audit_log, pod
        self._requests: dict[str, Event] = {}

    def new_requests(self) -> list[Event]:
        """Return the requests since the last call."""
        known = len(self._requests)
        *lines, _incomplete = self._path.read_text().split("\n")
        for event in map(json.loads, lines):
            if event["user"].get("extra", {}).get("authentication.kubernetes.io/pod-name") == [self._pod]:
                self._requests[event["auditID"]] = event
        return list(self._requests.values())[known:]

    def new_requests_except_watches(self) -> list[Event]:
        return [each for each in self.new_requests() if each["verb"] != "watch"]


def replace_agent(cluster: Cluster) -> str:
    """Replace the agent's Pod, and return the new Pod's name once it is ready."""
    cluster.kubectl("delete", "pod", *AGENT)
    cluster.plane.machine.wait_for_success(
        *cluster.plane.command("wait", "pod", *AGENT, "--for=condition=Ready")
    )
    return cluster.kubectl("get", "pod", *AGENT, "--output=jsonpath={.items[0].metadata.name}")


def start_pod(cluster: Cluster, name: str) -> None:
    placement = json.dumps({"spec": {"nodeName": NODE}})
    cluster.kubectl(
        "run", name, f"--image={images.PAUSE}", f"--labels={POD_LABEL}", f"--overrides={placement}"
    )
    cluster.kubectl("wait", "pod", name, "--for=condition=Ready", "--timeout=300s")


def measure(cluster: Cluster, title: str, seconds: float, pods: int) -> list[common.Row]:
    """Return a row of totals, and one for each kind of request."""
    log = AuditLog(cluster, replace_agent(cluster))
    time.sleep(common.size(10, smoke=0))
    start = log.new_requests()
    watches = count(each for each in start if each["stage"] == "ResponseStarted")
    time.sleep(seconds)
    idle = count(log.new_requests_except_watches(), seconds / 60)
    for number in range(pods):
        start_pod(cluster, f"requests-{number}")
        time.sleep(common.size(3, smoke=0))
    per_pod = count(log.new_requests_except_watches(), pods)
    cluster.kubectl("delete", "pods", f"--selector={POD_LABEL}")

    columns = dict(zip(COLUMNS[1:], (watches, count(start), idle, per_pod), strict=True))
    rows: list[common.Row] = [
        {"request": title} | {name: sum(each.values()) for name, each in columns.items()}
    ]
    for request in sorted({request for each in columns.values() for request in each}):
        rows.append(
            {"request": f"{title}: {request}"} | {name: each.get(request) for name, each in columns.items()}
        )
    return rows


def main() -> None:
    parser = common.parser("A real agent's requests to kube-apiserver.", list(CONFIGURATIONS))
    parser.add_argument(
        "--seconds", type=common.duration, default=180, help="of the idle measurement (default 180)"
    )
    parser.add_argument("--pods", type=int, default=10, help="that are started (default 10)")
    arguments = parser.parse_args()
    if not 1 <= arguments.pods <= 100:
        parser.error("--pods must be between 1 and 100")
    titles = common.chosen(list(CONFIGURATIONS), arguments.only)
    if reason := prepare.why_not():
        sys.exit(reason)
    rows = []
    for title in titles:
        # Long failure detection periods keep a busy machine from causing failovers.
        with running(settings=[*periods.ASSIGNMENTS, *assignments(CONFIGURATIONS[title])]) as cluster:
            if "multicluster" in CONFIGURATIONS[title]:
                cluster.kubectl("apply", "--kustomize", CHECKOUT / "openapi/multicluster/member")
            rows += measure(cluster, title, arguments.seconds, arguments.pods)
    common.finish("Requests of one agent to kube-apiserver", COLUMNS, rows, arguments)


if __name__ == "__main__":
    main()
