"""Run flow-aggregator in the controller's namespace, with the ServiceAccount and Service from deploy/."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from client.resources import SERVICE_ACCOUNTS
from client.rest import RestClient
from lab import agentsettings, apply, bootstrap
from lab.addressing import CONTROL_ADDRESS
from lab.api import credentials
from lab.directory import LabDirectory, LabFacts, write_atomically
from lab.ports import reserve
from lab.supervisor import plan
from runtime import userfiles, yamlwriting
from runtime.child import ProcessSpec

NAME = "flow-aggregator"
ACCESS = plan.PROJECT / "deploy" / NAME / "access.yaml"
MANIFESTS = [ACCESS, ACCESS.with_name("service.yaml")]
POD = {"POD_NAME": NAME, "POD_NAMESPACE": NAME}
_QUICK = {
    "flowCollectorAddr": f"{NAME}/{NAME}:14739:grpc",
    "flowPollInterval": "1s",
    "activeFlowExportTimeout": "1s",
    "idleFlowExportTimeout": "2s",
}


def exporting(settings: agentsettings.Settings) -> dict[str, Any]:
    """Enable flow export in the agent settings for ``--flows``, defaulting to short timeouts."""
    return {**settings, "flowExporter": {**_QUICK, **_exporter(settings), "enable": True}}


def wanted(facts: LabFacts) -> bool:
    """Return whether agents export flows to the lab's own flow-aggregator."""
    gates = {**(facts.agent_settings.get("featureGates") or {}), **facts.feature_gates}
    exporter = _exporter(facts.agent_settings)
    return bool(
        gates.get("FlowExporter", gates.get("AllAlpha"))
        and exporter.get("enable", facts.agent_settings.get("flowCollectorAddr"))
        and exporter.get("flowCollectorAddr", "").partition(":")[0] in ("", f"{NAME}/{NAME}")
    )


def _exporter(settings: agentsettings.Settings) -> dict[str, Any]:
    """Return the flowExporter settings, including the top-level keys of Antrea 1.x."""
    keys = [*((key, settings.get(key)) for key in _QUICK), *(settings.get("flowExporter") or {}).items()]
    return {key: value for key, value in keys if value not in (None, "")}


def _protocol(facts: LabFacts) -> str:
    return str(_exporter(facts.agent_settings).get("flowCollectorAddr", "")).rpartition(":")[2]


def configuration_file(directory: LabDirectory) -> Path:
    return directory.path / NAME / f"{NAME}.conf"


async def prepare(client: RestClient, directory: LabDirectory, facts: LabFacts) -> ProcessSpec:
    usual = (10348, 4739, 14739, 14740)
    api, ipfix, grpc, stream = usual if facts.with_nodes else [reserve() for _ in usual]
    await apply.apply_all(client, _objects(facts, api))
    kubeconfig = bootstrap.component_kubeconfig(directory, NAME)
    uid = (await client.request("GET", SERVICE_ACCOUNTS.path(NAME, NAME))).json()["metadata"]["uid"]
    credentials.write_service_account(
        directory.api, bootstrap.inner_server(facts), kubeconfig, NAME, NAME, uid
    )
    path, exporter = configuration_file(directory), _exporter(facts.agent_settings)
    protocol = _protocol(facts)
    address = CONTROL_ADDRESS if facts.with_nodes else "127.0.0.1"
    configuration = {
        "activeFlowRecordTimeout": "2s",
        "correlationTimeout": "4s" if _QUICK.items() <= exporter.items() else "10s",
        "aggregatorTransportProtocol": protocol if protocol in ("tcp", "udp") else "tls",
        "flowAggregatorAddress": address,
        "recordContents": {"podLabels": True},
        "flowStore": {"path": str(path.parent), "maxSize": 256},
        "flowStreamService": {"enable": False, "requireAuthentication": True},
        "apiServer": {"apiPort": api},
        "listen": {"address": address, "ipfixPort": ipfix, "grpcPort": grpc, "streamPort": stream},
        "clientConnection": {"kubeconfig": str(kubeconfig)},
        "runDir": str(path.parent),
        "certificateDir": str(path.parent / "certs"),
    }
    path.parent.mkdir(exist_ok=True)
    write_atomically(path, yamlwriting.dump(configuration))
    argv = (plan.script(NAME), "--config", str(path))
    return ProcessSpec(
        NAME, argv, directory.path / f"{NAME}.log", env=POD, netns=plan.control_netns(directory, facts)
    )


def environment(directory: LabDirectory) -> dict[str, str]:
    """Return the environment for a command run as if in the aggregator's Pod."""
    path = configuration_file(directory)
    written = userfiles.document(userfiles.read(path), str(path))
    server = f"https://{written['listen']['address']}:{written['apiServer']['apiPort']}"
    return {**POD, "ANTREA_RUN_DIR": str(path.parent), "ANTREA_API_SERVER": server}


def _objects(facts: LabFacts, api_port: int) -> list[apply.Document]:
    """Build the manifests, pointing the Service at a process as ``bootstrap.controller_service`` does."""
    documents = apply.read(MANIFESTS)
    service = next(each for each in documents if each["kind"] == "Service")
    if not facts.with_nodes:
        service["spec"] = {"type": "ExternalName", "externalName": "localhost", "ports": [{"port": api_port}]}
        bootstrap.direct_to(api_port, documents)
        return documents
    del service["spec"]["selector"]
    ports = [
        {"name": each["name"], "port": each["targetPort"], "protocol": each["protocol"]}
        for each in service["spec"]["ports"]
    ]
    return documents + bootstrap.endpoints(service["metadata"], [CONTROL_ADDRESS], ports)
