"""Checks of strict Egresses on Nodes that give their Pods no Egress IP, and of what the tools report."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from antctl.connections.question import PATH as REVIEWS
from client.resources import EGRESSES, TRACEFLOWS
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from tests.e2e.handover import TIMEOUT, MovingEgress, document
from tests.e2e.requests import request
from tests.support.patience import stretched
from tests.support.ports import fresh_port
from tests.support.waiting import wait_until


def explain(egress: MovingEgress, pod: LabPod, ip: str) -> dict[str, Any]:
    source = {"pod": {"namespace": pod.key.partition("/")[0], "name": pod.name}}
    body = {"spec": {"source": source, "destination": {"ip": ip}, "protocol": "TCP", "port": 80}}
    return dict(egress.call(lambda client: client.request("POST", REVIEWS, body=body)).json()["status"])


def trace(egress: MovingEgress, pod: LabPod, ip: str) -> str:
    """Return how a Traceflow from the Pod to an IPv4 address ends."""
    name, source = f"{egress.name}-{fresh_port()}", {"namespace": pod.key.partition("/")[0], "pod": pod.name}
    egress.apply([document("Traceflow", name, {"source": source, "destination": {"ip": ip}, "timeout": 60})])

    def status() -> dict[str, Any]:
        return dict(egress.get(TRACEFLOWS.path(name)).get("status") or {})

    wait_until(lambda: status().get("phase") in ("Succeeded", "Failed"), status, timeout=TIMEOUT)
    return str(status()["reason"])


def assert_tools_show_the_drop(egress: MovingEgress, name: str, pod: LabPod) -> None:
    review = partial(explain, egress, pod, OUTSIDE[4])
    wait_until(lambda: "StrictEgress" in json.dumps(review()), review, timeout=TIMEOUT)
    assert review()["verdict"] == "Denied"
    assert f"Egress {name} has no working address" in trace(egress, pod, OUTSIDE[4])


def _is_dropped(pod: LabPod, ip: str) -> bool:
    return request(pod.netns, ip, timeout=stretched(0.5)) == "TimeoutError"


def _wait_until_reached(pod: LabPod, ip: str) -> None:
    wait_until(
        lambda: not request(pod.netns, ip).endswith("Error"), f"{pod.key} reaches {ip}", timeout=TIMEOUT
    )


def check_mode_without_egress_ips(
    lab: Lab,
    clients: Sequence[dict[str, Any]],
    peers: Sequence[LabPod],
    while_dropping: Callable[[MovingEgress, LabPod], object],
) -> None:
    """``clients`` are manifests of Pods in the Namespace default. They must keep reaching ``peers``."""
    with MovingEgress(lab, "strict", []) as egress:
        labels, path = {"egress": "strict"}, EGRESSES.path("strict")
        spec = {"appliedTo": {"podSelector": {"matchLabels": labels}}, "egressIP": "172.31.0.199"}
        for client in clients:
            client["metadata"]["labels"] = labels
        egress.apply([document("Egress", "strict", spec | {"strictEnforcement": True}), *clients])
        keys = [f"default/{each['metadata']['name']}" for each in clients]
        running = egress.call(lambda client: lab.wait_pods_ready(client, keys, TIMEOUT))
        servers = list(OUTSIDE.values())[: len(running[0].ips)]

        for pod in running:
            assert all(_is_dropped(pod, server) for server in servers)
            for ip in (ip for peer in peers for ip in peer.ips):
                _wait_until_reached(pod, ip)
            _wait_until_reached(peers[0], pod.ips[0])
        _wait_until_reached(peers[0], OUTSIDE[4])
        assert_tools_show_the_drop(egress, "strict", running[0])
        assert explain(egress, running[0], peers[-1].ips[0])["verdict"] == "Allowed"
        wait_until(lambda: "strictEnforcement drops its traffic" in str(egress.get(path)), timeout=TIMEOUT)
        while_dropping(egress, running[0])

        blocks = [{"cidr": "0.0.0.0/0", "except": [f"{OUTSIDE[4]}/32"]}]
        egress.call(lambda client: client.patch(path, {"spec": {"destinations": blocks}}))
        for pod in running:
            for server in servers:
                _wait_until_reached(pod, server)
