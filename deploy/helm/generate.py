"""python -m deploy.helm.generate: brings the charts up to date with the manifests and the daemons' settings.

Templates and values.yaml are written by hand. Objects, the schema and the defaults of workloads are not.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import yaml

import agent.registry
import controller.registry
from agent.config import AgentConfig
from aggregator.config import READ_ONCE, AggregatorConfig
from antctl.multicluster import manifests as multicluster
from controller.config import ControllerConfig
from deploy.helm import parts, values
from deploy.helm.parts import Document
from runtime.features import GATES, REMOVED
from runtime.version import VERSION

CHARTS = Path(__file__).parent
DEPLOY = CHARTS.parent
CHART_VERSION = VERSION.replace(".dev", "-dev.")  # Helm requires a semantic version
NOTICE = "Written by `make generate`; do not edit."

AGENT, CONTROLLER = "antrea-agent.conf", "antrea-controller.conf"
FILES: values.Files = {
    AGENT: (
        AgentConfig,
        {
            "agent.": "",
            "ovs.bridgeName": "ovsBridge",
            "ovs.datapathType": "ovsDatapathType",
            "ovs.acceleration": "ovsAcceleration",
            "ovs.afxdpMaxPods": "afxdpMaxPods",
        },
    ),
    CONTROLLER: (
        ControllerConfig,
        {
            "controller.": "",
            "ipsec.csrSigner.": "ipsecCSRSigner.",
            "nodeIPAM.enable": "nodeIPAM.enableNodeIPAM",
        },
    ),
}
IDLE = ("ovs.hwOffload", "agent.antreaSysctlInit.", "testing.", "whereabouts.")
CONTAINERS = {
    "install-cni": "agent.installCNI",
    "antrea-agent": "agent.antreaAgent",
    "antrea-ovs": "agent.antreaOVS",
    "antrea-ipsec": "agent.antreaIPsec",
    "antrea-bgp": "agent.antreaBGP",
    "antrea-nftables": "agent.antreaNFTables",
    "antrea-suricata": "agent.antreaSuricata",
    "antrea-controller": "controller.antreaController",
}


def _rows(documents: Iterable[Document]) -> str:
    return f"# {NOTICE}\n" + "".join(f"- {json.dumps(each)}\n" for each in documents)


def _schema(shape: Document) -> str:
    head = {"$schema": "http://json-schema.org/draft-07/schema#", "$comment": NOTICE}
    return json.dumps(head | values.schema(shape)) + "\n"


def gate_settings() -> Iterator[Document]:
    """Yield a settings row per feature gate. If any daemon uses a gate, all that declare it receive it."""
    heeded = {
        AGENT: {gate for each in agent.registry.FEATURES for gate in each.gates},
        CONTROLLER: {gate for each in controller.registry.FEATURES if each.built for gate in each.gates},
    }
    for name, gate in {**GATES, **REMOVED}.items():
        files = {file for file in FILES if name in heeded[file]}
        if files:
            files |= {AGENT if letter == "A" else CONTROLLER for letter in gate.components}
        key = f"featureGates.{name}"
        yield {
            "value": key,
            "default": None if files else gate.locked,
            "keys": dict.fromkeys(sorted(files), key),
        }
    for key in ("featureGates.AllAlpha", "featureGates.AllBeta"):
        yield {"value": key, "default": None, "keys": dict.fromkeys(FILES, key)}


def _workload_defaults(documents: Iterable[Document]) -> Iterator[tuple[str, Any]]:
    containers = []
    for document in documents:
        containers += [each["items"][0] for each in document.get("operations", ()) if not each["field"]]
        if section := {"DaemonSet": "agent", "Deployment": "controller"}.get(document.get("kind", "")):
            pod = document["spec"]["template"]["spec"]
            containers += [*pod.get("initContainers", ()), *pod["containers"]]
            yield from ((f"{section}.{key}", value) for key, value in (document["spec"] | pod).items())
    for container in containers:
        section, context = CONTAINERS.get(container["name"]), container.get("securityContext", {})
        yield f"{section}.resources", container.get("resources", {})
        yield f"{section}.securityContext.privileged", context.get("privileged", False)
        yield f"{section}.securityContext.capabilities", context.get("capabilities", {}).get("add", [])


def _antrea() -> Iterator[tuple[str, str]]:
    sources = [
        DEPLOY / "base",
        DEPLOY.parent / "openapi/crds",
        *DEPLOY.glob("overlays/*"),
        *DEPLOY.glob("components/*"),
    ]
    read = {source.name: list(parts.read(source)) for source in sources}
    yield from ((f"generated/{name}.yaml", _rows(documents)) for name, documents in read.items() if documents)
    yield "generated/antrea-cni.conflist", (DEPLOY / "base/config/antrea-cni.conflist").read_text()
    for name in ("alerts.yaml", "grafana-dashboard.json"):
        yield f"generated/{name}", (DEPLOY / "monitoring" / name).read_text()
    # The agent's DaemonSet comes later than BIRD's, so its Pod settings win.
    workloads = ("bgp-speaker", "nftables-owner", "suricata", "base", "ipsec")
    of_manifests = dict(_workload_defaults([each for name in workloads for each in read[name]]))
    text = values.with_defaults((CHARTS / "antrea/values.yaml").read_text(), of_manifests)
    yield "values.yaml", text
    defaults, gates = yaml.safe_load(text), list(gate_settings())
    del defaults["featureGates"]
    yield "generated/settings.yaml", _rows([*values.settings(defaults, FILES, IDLE), *gates])
    yield "generated/sections.yaml", _rows(values.sections(defaults))
    switches = {gate["value"].removeprefix("featureGates."): False for gate in gates}
    yield (
        "values.schema.json",
        _schema(defaults | {"featureGates": switches, "image": defaults["agentImage"]}),
    )


def _shared_templates(*names: str) -> Iterator[tuple[str, str]]:
    """Yield copies of the main chart's helper templates, for another chart."""
    for path in (f"templates/_{name}.tpl" for name in names):
        yield path, "{{- /* " + NOTICE + " */}}\n" + (CHARTS / "antrea" / path).read_text()


def _flow_aggregator() -> Iterator[tuple[str, str]]:
    source, file = DEPLOY / "flow-aggregator", "flow-aggregator.conf"
    documents, shipped = list(parts.read(source)), (source / file).read_text()
    yield "generated/objects.yaml", _rows(documents)
    yield f"generated/{file}", shipped
    yield "generated/read-once.yaml", _rows({"key": key} for key in READ_ONCE)
    yield from _shared_templates("settings", "environment", "podmonitor")
    (pod,) = (each["spec"]["template"]["spec"] for each in documents if each["kind"] == "Deployment")
    of_manifests = pod | dict(values.leaves(yaml.safe_load(shipped)))
    del of_manifests["flowStreamService.requireAuthentication"]  # its default depends on the cluster
    of_manifests["flowAggregator.resources"] = pod["containers"][0]["resources"]
    text = values.with_defaults((CHARTS / "flow-aggregator/values.yaml").read_text(), of_manifests)
    yield "values.yaml", text
    defaults, idle = yaml.safe_load(text), ("antreaNamespace", "nameOverride", "fullnameOverride", "testing.")
    yield "generated/settings.yaml", _rows(values.settings(defaults, {file: (AggregatorConfig, {})}, idle))
    yield "generated/sections.yaml", _rows(values.sections(defaults))
    yield "values.schema.json", _schema(defaults)


def _multicluster() -> Iterator[tuple[str, str]]:
    for role in multicluster.ROLES:
        yield f"generated/{role}.yaml", _rows(yaml.safe_load_all(multicluster.template(role)))
    crds = {role: multicluster.crds(role) for role in multicluster.ROLES}
    rows = ({"roles": [role for role in crds if crd in crds[role]], "object": crd} for crd in crds["both"])
    yield "generated/crds.yaml", _rows(rows)
    yield from _shared_templates("environment", "podmonitor")
    schema = json.loads(_schema(yaml.safe_load((CHARTS / "antrea-multicluster/values.yaml").read_text())))
    schema["properties"]["role"]["enum"] = list(multicluster.ROLES)
    schema["properties"]["leaderNamespace"]["pattern"] = "^[a-z0-9-]{1,63}$"
    yield "values.schema.json", json.dumps(schema) + "\n"


def outdated() -> dict[Path, str]:
    """Return the expected content of each generated file that is missing or stale."""
    charts = {
        "antrea": _antrea(),
        "flow-aggregator": _flow_aggregator(),
        "antrea-multicluster": _multicluster(),
    }
    wanted = {CHARTS / chart / name: text for chart, files in charts.items() for name, text in files}
    for role in multicluster.ROLES:
        text = multicluster.substitute(multicluster.template(role), role)
        wanted[DEPLOY / "multicluster" / role / "objects.yaml"] = f"# {NOTICE} See ../templates.\n{text}"
    for path in CHARTS.glob("*/Chart.yaml"):
        wanted[path] = values.with_defaults(path.read_text(), {"version": CHART_VERSION})
    return {path: text for path, text in wanted.items() if not path.exists() or path.read_text() != text}


if __name__ == "__main__":
    for path, text in outdated().items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        print(f"wrote {path.relative_to(DEPLOY.parent)}")
