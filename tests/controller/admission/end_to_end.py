"""A cluster with the webhooks installed and antrea-controller behind them, for recorded writes."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import json
import re
import ssl
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import yaml

from apis.antrea.tiers import BUILT_IN
from client.errors import ApiError
from client.resources import (
    CUSTOM_RESOURCE_DEFINITIONS,
    NETWORK_POLICIES,
    POLICIES,
    TIERS,
    VALIDATING_WEBHOOKS,
)
from controller.core.admission.unbuilt import remark
from lab import apply
from tests.controller.admission.replay import Case, recording
from tests.controller.control_plane import PROJECT, ControlPlane
from tests.kubernetes import binaries
from tests.kubernetes.cluster import Cluster
from tests.openapi.recorded import Api, check
from tests.support.patience import stretched
from tests.support.waiting import API_ERRORS, eventually

RECORDED_PORT = "42010"  # of the controller, in the messages
WEBHOOKS = PROJECT / "deploy" / "base" / "webhooks.yaml"

# Definitions with a conversion webhook.
CONVERTED = [f"{plural}.crd.antrea.io" for plural in ("egresses", "externalippools", "ippools")]
# Of kinds whose gate is off: upstream's kube-apiserver finds no webhook, and says no more.
SWITCHED_OFF = {
    "gateoff-e2e-ippool-create": "AntreaIPAM",
    "gateoff-e2e-ippool-v1alpha2-create": "AntreaIPAM",
    "gateoff-e2e-sbc-create": "SupportBundleCollection",
}
# Here Egress is served as v1alpha2 too, and can have several addresses.
DIFFERENT = {"kubectl-old-version", "e2e-egress-ips", *SWITCHED_OFF}
_NOT_BUILT = re.compile(f"Warning: ({remark('.*')}|.* has no effect until the feature gate .*)\n")


def named(name: str) -> pytest.MarkDecorator:
    """Parametrize a test with the cases of a recording."""
    cases = [case for case in recording(name)["cases"] if case["name"] not in DIFFERENT]
    return pytest.mark.parametrize("case", cases, ids=lambda case: case["name"])


@contextlib.asynccontextmanager
async def installed(directory: Path, cluster: Cluster | None = None) -> AsyncIterator[ControlPlane]:
    """A cluster (the lab's API without ``cluster``) with the webhooks, and no controller behind them yet."""
    plane = ControlPlane(directory, cluster)
    try:
        await plane.start_api()
        await _install(plane)
        yield plane
    finally:
        await plane.end()


async def _install(plane: ControlPlane) -> None:
    """CRDs, accounts, roles and webhooks; the Service is on loopback, at a port of its own."""
    await plane.bootstrap()
    port = plane.controller_port
    documents = apply.read([WEBHOOKS])
    for document in documents:
        for hook in document["webhooks"]:
            hook["clientConfig"]["service"]["port"] = port
    await apply.apply_all(plane.kube, documents)
    patch = {"spec": {"conversion": {"webhook": {"clientConfig": {"service": {"port": port}}}}}}
    for name in CONVERTED:
        await plane.kube.patch(CUSTOM_RESOURCE_DEFINITIONS.path(name), patch)


async def start(plane: ControlPlane, **gates: bool) -> None:
    """The controller, until its webhooks are called with success."""
    await plane.start_controller(featureGates=gates)

    async def published() -> bool:
        path = VALIDATING_WEBHOOKS.path("crdvalidator.antrea.io")
        hooks = (await plane.json(path))["webhooks"]
        clients = [hook["clientConfig"] for hook in hooks]
        for name in CONVERTED:
            spec = (await plane.json(CUSTOM_RESOURCE_DEFINITIONS.path(name)))["spec"]
            clients.append(spec["conversion"]["webhook"]["clientConfig"])
        return all(client.get("caBundle") for client in clients)

    await eventually(published, "webhooks and conversions have the CA", ignoring=API_ERRORS)

    async def tiers() -> bool:
        items = (await plane.json(TIERS.path()))["items"]
        return {item["metadata"]["name"] for item in items} == set(BUILT_IN)

    await eventually(tiers, "the built-in Tiers are there", ignoring=API_ERRORS)


async def stop(plane: ControlPlane) -> None:
    process = plane.processes.pop("controller")
    process.terminate()
    await asyncio.to_thread(process.wait, 20)


def kubeconfig(plane: ControlPlane) -> Path:
    return plane.cluster.kubeconfig if plane.cluster else plane.directory / "api" / "kubeconfig"


def connect(plane: ControlPlane) -> Api:
    """The API as its administrator, over plain HTTPS."""
    document = yaml.safe_load(kubeconfig(plane).read_text())
    cluster, user = document["clusters"][0]["cluster"], document["users"][0]["user"]
    authority = cluster.get("certificate-authority-data")
    context = (
        ssl.create_default_context(cadata=base64.b64decode(authority).decode())
        if authority
        else ssl.create_default_context(cafile=cluster["certificate-authority"])
    )
    if "client-certificate-data" in user:
        for field, name in (("client-certificate-data", "admin.crt"), ("client-key-data", "admin.key")):
            (plane.directory / name).write_bytes(base64.b64decode(user[field]))
        context.load_cert_chain(plane.directory / "admin.crt", plane.directory / "admin.key")
    address = urlsplit(cluster["server"])
    return Api(str(address.hostname), int(address.port or 443), context, user.get("token", ""))


def put(plane: ControlPlane, api: Api, case: Case) -> None:
    """Put a recorded write to the cluster, expect the recorded answer, and clean up."""
    if "argv" in case:
        _kubectl(plane, case)
        return
    expected = json.loads(json.dumps(case).replace(RECORDED_PORT, str(plane.controller_port)))
    request = case["request"]
    answer = api.request(request["method"], request["path"], request["body"], request["contentType"])
    # "localhost" is the one or the other, as /etc/hosts has it.
    raw = answer.raw.replace(b"dial tcp [::1]:", b"dial tcp 127.0.0.1:")
    try:
        check(expected, dataclasses.replace(answer, raw=raw))
    finally:
        if answer.status == 201 and "dryRun" not in request["path"]:
            api.delete(f"{request['path']}/{answer.json()['metadata']['name']}")


def put_switched_off(api: Api) -> None:
    """The recorded writes of kinds whose gate is off: each refusal names the gate."""
    found = {case["name"]: case["request"] for case in recording("end-to-end-default-gates")["cases"]}
    for name, gate in SWITCHED_OFF.items():
        request = found[name]
        answer = api.request(request["method"], request["path"], request["body"], request["contentType"])
        kind = request["body"]["kind"]
        assert answer.status == 400
        message = answer.json()["message"]
        assert re.search(rf"denied the request: {kind} needs the feature (gate )?{gate}[:,] ", message)


def check_gate_warnings(api: Api) -> None:
    """With the default gates, only objects and fields that need a further gate cause a warning."""
    selected = {"appliedTo": {"podSelector": {}}}
    redirect = {"direction": "Both", "action": "Redirect", "targetPort": {"ovsInternal": {"name": "out"}}}
    egress = {**selected, "egressIP": "192.0.2.1"}
    interval, limit = {"pingIntervalSeconds": 9}, {"bandwidth": {"rate": "1M", "burst": "1M"}}
    for version, kind, plural, spec, gate in (
        ("v1alpha2", "TrafficControl", "trafficcontrols", selected | redirect, "TrafficControl"),
        ("v1alpha1", "NodeLatencyMonitor", "nodelatencymonitors", interval, "NodeLatencyMonitor"),
        ("v1beta1", "Egress", "egresses", egress | limit, "EgressTrafficShaping"),
        ("v1beta1", "Egress", "egresses", egress, None),
    ):
        group = f"crd.antrea.io/{version}"
        body = {"apiVersion": group, "kind": kind, "metadata": {"name": "default"}, "spec": spec}
        answer = api.request("POST", f"/apis/{group}/{plural}?dryRun=All", body, "application/json")
        assert answer.status == 201, answer.json()
        assert re.findall(r"until the feature gate (\w+)", answer.warnings) == ([gate] if gate else [])


def _kubectl(plane: ControlPlane, case: Case) -> None:
    file = plane.directory / "manifest.json"
    file.write_text(json.dumps(case.get("manifest")))
    arguments = [str(file) if word == "FILE" else word for word in case["argv"][1:]]
    done = subprocess.run(
        [str(binaries.require("kubectl")), *arguments], text=True, capture_output=True, timeout=stretched(60),
        check=False, env={"KUBECONFIG": str(kubeconfig(plane)), "HOME": str(plane.directory)},
    )  # fmt: skip
    found = {
        "exitCode": done.returncode,
        "stdout": done.stdout.replace(str(file), "FILE"),
        "stderr": _NOT_BUILT.sub("", done.stderr.replace(str(file), "FILE")),
    }
    assert found == {key: case[key] for key in found}


async def check_size_limits(plane: ControlPlane) -> None:
    """Both namespaced kinds of policy reach the limits, the Kubernetes one through each match condition."""
    block = {"cidr": "10.0.0.0/8", "except": [f"10.{n // 256}.{n % 256}.0/24" for n in range(1000)]}
    ports = [{"port": 1, "endPort": 2}] * 1001
    native = {"priority": 1, "appliedTo": [{"podSelector": {}}]}
    for resource, spec, key in (
        (NETWORK_POLICIES, {"podSelector": {}, "ingress": [{}] * 1001}, "policyRules"),
        (NETWORK_POLICIES, {"podSelector": {}, "ingress": [{"from": [{"ipBlock": block}]}]}, "policyEntries"),
        (NETWORK_POLICIES, {"podSelector": {}, "egress": [{"ports": ports}]}, "policyEntries"),
        (POLICIES, {**native, "egress": [{"action": "Drop", "ports": ports}]}, "policyEntries"),
    ):
        head = {"apiVersion": resource.api_version, "kind": "NetworkPolicy", "metadata": {"name": "large"}}
        with pytest.raises(ApiError, match=f"namespaceLimits.{key}"):
            await plane.kube.create(resource.path(namespace="default"), {**head, "spec": spec})
