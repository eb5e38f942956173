"""How long ``antctl what-if`` takes, from its start to its end, on the manifests of a large cluster.

Each Namespace has 10 applications of 10 Pods, and a policy for each application that admits the one before
it. The change is a policy for the whole cluster that cuts one application off in every Namespace.
"""

from __future__ import annotations

import json
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from benchmarks import common

ROWS = {"1,000 pods": 10, "10,000 pods": 100}  # Namespaces
COLUMNS = ("cluster", "s", "CPU s", "connections that close")


def application(number: int) -> dict[str, Any]:
    return {"podSelector": {"matchLabels": {"app": f"app-{number % 10}"}}}


CHANGE = {
    "apiVersion": "crd.antrea.io/v1beta1",
    "kind": "ClusterNetworkPolicy",
    "metadata": {"name": "change"},
    "spec": {"priority": 1, "appliedTo": [application(0)], "ingress": [{"action": "Drop"}]},
}


def manifests(namespace: str) -> Iterator[dict[str, Any]]:
    for number in range(100):
        metadata = {"namespace": namespace, "name": f"pod-{number}", "labels": {"app": f"app-{number % 10}"}}
        spec = {"containers": [{"name": "main", "ports": [{"containerPort": 8080}]}]}
        yield {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    for number in range(10):
        yield {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"namespace": namespace, "name": f"app-{number}"},
            "spec": {**application(number), "ingress": [{"from": [application(number - 1)]}]},
        }


def measure(row: str, progress: common.Progress) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as scratch:
        cluster, change = Path(scratch, "cluster"), Path(scratch, "change.yaml")
        cluster.mkdir()
        change.write_text(json.dumps(CHANGE))
        for number in range(common.size(ROWS[row], smoke=1)):
            (cluster / f"{number}.yaml").write_text(
                "\n---\n".join(map(json.dumps, manifests(f"ns-{number}")))
            )
        antctl = Path(sys.executable).with_name("antctl")
        began, used = time.monotonic(), _processor_time()
        done = subprocess.run(
            [antctl, "what-if", "--from", cluster, "-f", change, "-o", "json"],
            stdout=subprocess.PIPE,
            check=False,
            timeout=common.TIMEOUT,
        )
        seconds = time.monotonic() - began
    closing = sum(each["connections"] for each in json.loads(done.stdout)["changes"])
    return {"s": seconds, "CPU s": _processor_time() - used, "connections that close": closing}


def _processor_time() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


if __name__ == "__main__":
    arguments = common.parser(__doc__, list(ROWS)).parse_args()
    common.run(f"antctl what-if; {common.conditions()}", COLUMNS, list(ROWS), measure, arguments)
