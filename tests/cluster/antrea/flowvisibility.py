"""Write the manifests with which the suite deploys ClickHouse and flow aggregators."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

from apiserver.issuing import create_authority, issue
from tests.cluster import installation
from tests.deploy import helm, image

MANIFESTS = Path(__file__).with_name("manifests")
NAMESPACE = "flow-aggregator"
VALUES = {
    "image": installation.VALUES["image"],
    "flowCollector": {"tls": {"caSecretName": "ipfix-server-ca", "clientSecretName": "ipfix-client-cert"}},
}


def write_manifests(directory: Path) -> None:
    rendered = helm.run(
        "template", NAMESPACE, helm.CHARTS / "flow-aggregator", "-n", NAMESPACE, values=VALUES
    )
    clickhouse = _clickhouse()
    files = {
        "flow-visibility": clickhouse,
        "flow-visibility-tls": clickhouse,
        # No operator is needed, but kubectl rejects an empty manifest.
        "clickhouse-operator-install-bundle": [_secret("kube-system", "clickhouse-operator", {})],
    }
    for namespace in (NAMESPACE, f"{NAMESPACE}-1", f"{NAMESPACE}-2"):
        files[namespace] = _aggregator(rendered, namespace)
    for name, objects in files.items():
        (directory / f"{name}.yml").write_text(yaml.safe_dump_all(objects))


def _aggregator(rendered: str, namespace: str) -> list[Any]:
    objects = helm.objects(rendered.replace(f"namespace: {NAMESPACE}\n", f"namespace: {namespace}\n"))
    if namespace != NAMESPACE:  # The chart supports one release, so rename the bindings of the copies.
        objects.pop("APIService/v1alpha1.flow.antrea.io", None)
        for each in objects.values():
            if each["kind"].endswith("Binding"):
                each["metadata"]["name"] += namespace.removeprefix(NAMESPACE)
    # The suite sets `mode` after it applies the manifest, but a running aggregator cannot change its mode.
    objects["Deployment/flow-aggregator"]["spec"]["paused"] = True
    # The suite finds the ConfigMap through a volume of this name. The chart mounts a projected volume.
    objects["Deployment/flow-aggregator"]["spec"]["template"]["spec"]["volumes"].append(
        {"name": "flow-aggregator-config", "configMap": {"name": "flow-aggregator-configmap"}}
    )
    return list(objects.values())


def _clickhouse() -> list[Any]:
    authority = create_authority("clickhouse-ca")
    pair = issue(authority, "clickhouse", names=["clickhouse-clickhouse.flow-visibility.svc"])
    table = (image.ROOT / "deploy/clickhouse/flows.sql").read_text().partition("ENGINE")[0]
    server = {
        "tls.crt": pair.certificate.decode(),
        "tls.key": pair.key.decode(),
        "flows.sql": f"{table} ENGINE = Memory",
    }
    return [
        _secret("flow-visibility", "clickhouse-ca", {"ca.crt": authority.certificate.decode()}),
        _secret("flow-visibility", "clickhouse-server", server),
        *yaml.safe_load_all((MANIFESTS / "clickhouse.yaml").read_text()),
    ]


def _secret(namespace: str, name: str, data: dict[str, str]) -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}
