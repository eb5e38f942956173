"""The time and memory that ``antctl what-if`` needs for the manifests of a large cluster.

Each Namespace has 10 applications, and a policy for each that admits the one before it. An application is 10
Pods, or one Deployment in the rows with workloads. The change cuts one application off in every Namespace.
network-config-analyzer compares the same policies; it is installed on first use.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from benchmarks import common
from tests.support import analyzer

ANALYZER = "network-config-analyzer"
ROWS = {  # the number of Namespaces
    "1,000 pods": 10,
    "10,000 pods": 100,
    "1,000 workloads": 100,
    "10,000 workloads": 1000,
    "200 workloads": 20,
    f"200 workloads, {ANALYZER}": 20,
}
COLUMNS = ("cluster", "s", "CPU s", "peak MB", "connections that close")
POD_SPEC = {"containers": [{"name": "main", "image": "app", "ports": [{"containerPort": 8080}]}]}

Manifest = dict[str, Any]


def labels(number: int) -> dict[str, str]:
    return {"app": f"app-{number % 10}"}


def application(number: int) -> Manifest:
    return {"podSelector": {"matchLabels": labels(number)}}


def policy(namespace: str, number: int, *rules: Manifest) -> Manifest:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"namespace": namespace, "name": f"app-{number}"},
        "spec": {**application(number), "policyTypes": ["Ingress"], "ingress": rules},
    }


def pods(namespace: str) -> Iterator[Manifest]:
    for number in range(100):
        metadata = {"namespace": namespace, "name": f"pod-{number}", "labels": labels(number)}
        yield {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": POD_SPEC}


def deployments(namespace: str) -> Iterator[Manifest]:
    for number in range(10):
        metadata = {"namespace": namespace, "name": f"app-{number}"}
        template = {"metadata": {"labels": labels(number)}, "spec": POD_SPEC}
        spec = {"selector": {"matchLabels": labels(number)}, "template": template}
        yield {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


def write_manifests(directory: Path, row: str) -> None:
    """Write the folders "unchanged", "old" and "new", with one file for each Namespace."""
    for index in range(common.size(ROWS[row], smoke=1)):
        name = f"ns-{index}"
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        first, *others = (policy(name, number, {"from": [application(number - 1)]}) for number in range(10))
        unchanged = [namespace, *(pods if "pods" in row else deployments)(name), *others]
        for folder, objects in (("unchanged", unchanged), ("old", [first]), ("new", [policy(name, 0)])):
            (directory / folder).mkdir(exist_ok=True)
            (directory / folder / f"{name}.yaml").write_text("\n---\n".join(map(json.dumps, objects)))


def run(program: list[str], arguments: str, directory: str, status: int) -> tuple[str, common.Row]:
    """Return a command's output and resource usage. Raises CalledProcessError for another exit status."""
    command = ["timeout", "--foreground", str(common.TIMEOUT), *program, *arguments.split()]
    began = time.monotonic()
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        output = process.stdout.read()
        _, result, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(result)
    if process.returncode != status:
        raise subprocess.CalledProcessError(process.returncode, command)
    seconds = time.monotonic() - began
    return output, {
        "s": seconds,
        "CPU s": usage.ru_utime + usage.ru_stime,
        "peak MB": usage.ru_maxrss // 1024,
    }


def measure(row: str, progress: common.Progress) -> common.Row:
    with tempfile.TemporaryDirectory() as scratch:
        write_manifests(Path(scratch), row)
        if ANALYZER in row:
            arguments = (
                "--semantic_diff -rb unchanged -rb old -r unchanged -r new -o txt_no_fw_rules --return_0"
            )
            output, used = run(analyzer.command(), arguments, scratch, status=0)
            closing = output.count(" => ")
        else:
            antctl = [str(Path(sys.executable).with_name("antctl"))]
            output, used = run(
                antctl, "what-if --from unchanged --from old -f new -o json", scratch, status=2
            )
            closing = sum(
                each["connections"] for each in json.loads(output)["changes"] if not each.get("scope")
            )
    return {**used, "connections that close": closing}


if __name__ == "__main__":
    arguments = common.parser(__doc__, list(ROWS)).parse_args()
    common.run(f"antctl what-if; {common.conditions()}", COLUMNS, list(ROWS), measure, arguments)
