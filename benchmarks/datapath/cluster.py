"""The Kubernetes objects of the benchmark: the four paths, many policies and Services, and Pod churn."""

from __future__ import annotations

import asyncio
import itertools
import re
import secrets
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from benchmarks import common
from benchmarks.datapath.network import EGRESS_IP, ENDPOINT_PORTS, HTTP_PORT, IPERF_PORT, Host, Network
from client.rest import RestClient
from lab import apply, pods
from lab.addressing import OUTSIDE, node_addresses
from lab.handle import Lab
from lab.inventory import LabPod
from lab.pods import Document
from tests.support.waiting import eventually

NAME = "datapath"  # of the Namespace, and of the objects that exist once
NODES = ("node-1", "node-2")
SERVICE_IP = "10.96.200.200"
CHURN_PERIOD = 2.0  # seconds
_PODS = {"client": NODES[0], "local": NODES[0], "remote": NODES[1]}
_PORTS = [{"name": "http", "port": HTTP_PORT}, {"name": "iperf", "port": IPERF_PORT}]
_ANTREA, _NETWORKING, _DISCOVERY = "crd.antrea.io/v1beta1", "networking.k8s.io/v1", "discovery.k8s.io/v1"


def _object(version: str, kind: str, name: str, **spec: Any) -> Document:
    scope = {} if kind in ("Egress", "ExternalIPPool") else {"namespace": NAME}
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, **scope}, "spec": spec}


def _endpoint_slice(service: str, ip: str, **port: object) -> Document:
    labels = {"kubernetes.io/service-name": service}
    return {
        "apiVersion": _DISCOVERY,
        "kind": "EndpointSlice",
        "metadata": {"name": f"{service}-{port['port']}", "namespace": NAME, "labels": labels},
        "addressType": "IPv4",
        "ports": [port],
        "endpoints": [{"addresses": [ip]}],
    }


def path_objects() -> list[Document]:
    pool = [{"start": EGRESS_IP, "end": EGRESS_IP}]
    node = {"matchLabels": {"kubernetes.io/hostname": NODES[1]}}
    client = {"podSelector": {"matchLabels": {NAME: "client"}}}
    return [
        pods.namespace(NAME),
        *(pods.pod(f"{NAME}/{name}", {NAME: name}, node=node) for name, node in _PODS.items()),
        _object("v1", "Service", NAME, clusterIP=SERVICE_IP, selector={NAME: "remote"}, ports=_PORTS),
        _object(_ANTREA, "ExternalIPPool", NAME, ipRanges=pool, nodeSelector=node),
        _object(_ANTREA, "Egress", NAME, appliedTo=client, externalIPPool=NAME),
    ]


async def create_paths(lab: Lab, client: RestClient) -> Network:
    await apply.apply_all(client, path_objects())
    ready = await lab.wait_pods_ready(client, [f"{NAME}/{name}" for name in _PODS], common.TIMEOUT)
    network = Network(
        nodes=tuple(
            Host(str(lab.node_netns(name)), node_addresses(index, "ipv4").underlay[0])
            for index, name in enumerate(NODES, 1)
        ),
        outside=Host(str(lab.controller_place()[0]), OUTSIDE[4]),
        service_ip=SERVICE_IP,
        **{pod.name: Host(str(pod.netns), str(pod.ip(4))) for pod in ready},
    )
    slices = [_endpoint_slice(NAME, network.remote.ip, name="http", port=port) for port in ENDPOINT_PORTS[1:]]
    await apply.apply_all(client, slices)
    return network


def _policies(count: int) -> Iterator[tuple[str, Document]]:
    """Yield policies with a rule in each direction. All select the measured Pods; one allows traffic."""

    def rules(peers: list[Document], ports: list[int], **more: str) -> Document:
        rule = {"ports": [{"protocol": "TCP", "port": port} for port in ports], **more}
        return {"ingress": [{"from": peers, **rule}], "egress": [{"to": peers, **rule}]}

    measured = {"podSelector": {"matchExpressions": [{"key": NAME, "operator": "Exists"}]}}
    allowed = rules(
        [{"podSelector": {}}, {"ipBlock": {"cidr": f"{OUTSIDE[4]}/32"}}], [*ENDPOINT_PORTS, IPERF_PORT]
    )
    yield "networkpolicies", _object(_NETWORKING, "NetworkPolicy", NAME, podSelector={}, **allowed)
    for number in range(1, count):
        peers = [{"ipBlock": {"cidr": f"{ip_address('10.64.0.0') + 256 * number}/{24 + number % 9}"}}]
        ports = [65535 * number // count]  # also among the client's source ports
        version, spec = _NETWORKING, measured | rules(peers, ports)
        if number % 10 == 1:
            version = _ANTREA
            spec = {"priority": number, "appliedTo": [measured], **rules(peers, ports, action="Drop")}
        yield "networkpolicies", _object(version, "NetworkPolicy", f"other-{number}", **spec)


def _services(count: int) -> Iterator[tuple[str, Document]]:
    """Yield Services with an endpoint each, which get no traffic."""
    for number in range(count):
        name, port = f"other-{number}", 1 + 65535 * number // count
        yield "endpointslices", _endpoint_slice(name, str(ip_address("10.128.0.1") + number), port=port)
        yield "services", _object("v1", "Service", name, ports=[{"port": port}])


async def add_load(lab: Lab, client: RestClient, policies: int, services: int) -> None:
    """Create policies and Services, and wait until both switches have their flows."""
    remaining = itertools.chain(_policies(policies), _services(services))

    async def create() -> None:
        for resource, document in remaining:
            root = "api" if document["apiVersion"] == "v1" else "apis"
            await client.create(f"/{root}/{document['apiVersion']}/namespaces/{NAME}/{resource}", document)

    def is_realized(node: str) -> bool:
        flows = lab.run_on_node(
            node, ["ovs-ofctl", "-OOpenFlow15", "dump-flows", "br-int"], common.TIMEOUT
        ).stdout
        rules = set(re.findall(r"conj_id=\d+", flows))
        return len(rules) >= 2 * policies and flows.count("nat(dst=10.128.") >= services

    await asyncio.gather(*(create() for _ in range(16)))
    async with common.waiting_for("the flows of all policies and Services"):
        for node in NODES:
            while not await asyncio.to_thread(is_realized, node):
                await common.pause(1)


async def replace_pods(lab: Lab, client: RestClient, stop: asyncio.Event) -> int:
    """Start and delete a Pod on each node in every period until ``stop``. Return how many became ready."""
    path, started = f"/api/v1/namespaces/{NAME}/pods", list[LabPod]()
    while not stop.is_set():
        names = {node: f"churn-{secrets.token_hex(4)}" for node in NODES}
        for node, name in names.items():
            await client.create(path, pods.pod(f"{NAME}/{name}", node=node))
        await common.pause(CHURN_PERIOD)
        started += await lab.wait_pods_ready(
            client, [f"{NAME}/{name}" for name in names.values()], common.TIMEOUT
        )
        for name in names.values():
            await client.delete(f"{path}/{name}")
    await eventually(lambda: not any(Path(str(pod.netns)).exists() for pod in started), "the Pods are gone")
    return len(started)
