"""Run Prometheus in a lab, with scrape jobs that are derived from rendered PodMonitors.

A lab's daemons have no Pod objects. Each target therefore gets the labels that Kubernetes service discovery
would give the rendered workload's Pod, and the PodMonitor selects and relabels it as under the operator.
"""

from __future__ import annotations

import json
import subprocess
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from client.resources import CONFIG_MAPS, SECRETS
from client.rest import RestClient
from lab.handle import Lab
from tests.deploy import helm
from tests.support.patience import stretched
from tests.support.waiting import eventually

Document = dict[str, Any]
Places = Mapping[str, Mapping[str, str]]  # by workload, the address of its Pod on each Node

ADDRESS = "127.0.0.1:9090"  # in the lab's control namespace
_SNAKE_CASE = {"sourceLabels": "source_labels", "targetLabel": "target_label"}


def selected_ports(monitor: Document, objects: helm.Objects) -> Iterator[tuple[str, int]]:
    """Yield the name and the port of each workload that a PodMonitor selects."""
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    for workload in objects.values():
        if (
            workload["kind"] in ("DaemonSet", "Deployment")
            and workload["metadata"]["namespace"] == monitor["metadata"]["namespace"]
            and monitor["spec"]["selector"]["matchLabels"].items()
            <= workload["spec"]["template"]["metadata"]["labels"].items()
        ):
            for container in workload["spec"]["template"]["spec"]["containers"]:
                for port in container.get("ports", ()):
                    if port["name"] == endpoint["port"]:
                        yield workload["metadata"]["name"], port["containerPort"]


async def scrape_job(
    monitor: Document, objects: helm.Objects, places: Places, client: RestClient, directory: Path
) -> Document:
    """Translate a PodMonitor into a scrape job. The token and the CA come from the lab's API."""
    name, namespace = monitor["metadata"]["name"], monitor["metadata"]["namespace"]
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]

    async def read(path: str, key: str) -> str:
        async def value() -> str | None:
            return ((await client.request("GET", path)).json().get("data") or {}).get(key)

        return await eventually(value, f"{key} in {path}")

    given, secret = endpoint["tlsConfig"], endpoint["authorization"]["credentials"]
    tls = {"insecure_skip_verify": given.get("insecureSkipVerify", False)}
    if source := given.get("ca", {}).get("configMap"):
        authority = directory / f"{name}.crt"
        authority.write_text(await read(CONFIG_MAPS.path(source["name"], namespace), source["key"]))
        tls |= {"ca_file": str(authority), "server_name": given["serverName"]}
    token = b64decode(await read(SECRETS.path(secret["name"], namespace), secret["key"])).decode()
    return {
        "job_name": f"podMonitor/{namespace}/{name}/0",
        "scheme": endpoint["scheme"],
        "metrics_path": endpoint["path"],
        "tls_config": tls,
        "authorization": {"credentials": token},
        "static_configs": [
            {
                "targets": [f"{address}:{port}"],
                "labels": {"__meta_kubernetes_pod_node_name": node, "pod": f"{workload}-{node}"},
            }
            for workload, port in selected_ports(monitor, objects)
            for node, address in places[workload].items()
        ],
        "relabel_configs": [
            {_SNAKE_CASE.get(key, key): value for key, value in each.items()}
            for each in endpoint["relabelings"]
        ],
    }


class Prometheus:
    def __init__(self, lab: Lab) -> None:
        self.enter = ("nsenter", f"--net={lab.controller_place()[0]}", "--")

    def get(self, path: str, *parameters: str) -> Any:
        """Return the data of an API response. Raises CalledProcessError until Prometheus is ready."""
        query = [word for each in parameters for word in ("--data-urlencode", each)]
        curl = ["curl", "-sfG", "--noproxy", "*", *query, f"http://{ADDRESS}/api/v1/{path}"]
        return json.loads(subprocess.check_output([*self.enter, *curl], timeout=stretched(30)))["data"]

    def query(self, expression: str) -> list[dict[str, str]]:
        """Return the labels of each series in the result."""
        return [each["metric"] for each in self.get("query", f"query={expression}")["result"]]


@contextmanager
def running_prometheus(
    lab: Lab, jobs: list[Document], rules: Document, directory: Path
) -> Iterator[Prometheus]:
    """Start Prometheus in the lab's control namespace, which reaches all daemons."""
    periods = {"scrape_interval": "3s", "evaluation_interval": "1s"}
    (directory / "rules.yaml").write_text(json.dumps(rules))
    configuration = directory / "prometheus.yaml"
    configuration.write_text(
        json.dumps({"global": periods, "rule_files": ["rules.yaml"], "scrape_configs": jobs})
    )
    prometheus = Prometheus(lab)
    flags = (f"--config.file={configuration}", f"--storage.tsdb.path={directory / 'data'}")
    with subprocess.Popen(
        [*prometheus.enter, "prometheus", *flags, f"--web.listen-address={ADDRESS}"]
    ) as process:
        try:
            yield prometheus
        finally:
            process.kill()
