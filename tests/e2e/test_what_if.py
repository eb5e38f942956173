"""Packets confirm the connections that what-if reports as changed, and those that it does not report."""

from __future__ import annotations

import asyncio
import subprocess
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address
from itertools import permutations
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from lab.addressing import outside_address
from lab.handle import Lab
from lab.nodes import netns
from lab.probing import Outcome, Probe
from tests.computation.differences import reports
from tests.computation.differences.connections import NODE, OUTSIDE, POD, End
from tests.e2e.policysets import Manifest, Operation
from tests.e2e.runner import Arena, arena_of
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4-alpha")]

DECLARED, UNDECLARED, PING = "TCP 80", "TCP 83", "ICMP type 8 code 0"
POLICIES = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: server, namespace: x}
spec:
  podSelector: {matchLabels: {pod: a}}
  ingress: [{from: [{podSelector: {matchLabels: {pod: %(client)s}}}]}, {ports: [{port: %(port)s}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: client}
spec:
  priority: 1
  appliedTo: [{podSelector: {matchLabels: {pod: %(client)s}}}]
  egress:
    - {action: Allow, to: [{nodeSelector: {}}], protocols: [{icmp: {icmpType: %(type)s}}]}
    - {action: Pass, ports: [{protocol: TCP, port: %(port)s}]}
    - {action: Drop, to: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.0.0.0/8]}}]}
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: nodes}
spec:
  priority: 2
  appliedTo: [{nodeSelector: {}}]
  ingress:
    - action: Drop
      from: [{ipBlock: {cidr: %(outside)s/32}}]
      ports: [{protocol: TCP, port: %(port)s}]
      protocols: [{icmp: {icmpType: %(type)s}}]
"""


def policies(**values: object) -> list[Manifest]:
    return list(yaml.safe_load_all(POLICIES % {"outside": outside_address(4), **values}))


class Sample(NamedTuple):
    source: End
    destination: End
    traffic: str


class Sampler:
    """Probes among three Pods, the Node of x/b, and a host outside the cluster."""

    def __init__(self, arena: Arena, node: Manifest) -> None:
        self.arena = arena
        name, address = node["metadata"]["name"], ip_address(node["status"]["addresses"][0]["address"])
        self.namespaces = {
            End(NODE, "", name, address): arena.lab.node_netns(name),
            End(OUTSIDE, "", "", ip_address(outside_address(4))): netns.path_of(
                arena.lab.directory.control_netns
            ),
        } | {
            End(POD, "x", pod.name, ip_address(pod.ips[0])): pod.netns
            for pod in arena.pods
            if pod.namespace == "x"
        }
        self.samples = [
            Sample(source, destination, traffic)
            for source, destination in permutations(self.namespaces, 2)
            for traffic in (DECLARED, UNDECLARED, PING)
            if (source.kind, destination.kind) != (OUTSIDE, POD)  # the host has no route to Pods
        ]

    def passing(self) -> set[Sample]:
        """Return the samples that get an answer. No rule rejects, so a refusal comes from the destination."""
        pings = [each for each in self.samples if each.traffic == PING]
        probes = {
            Probe(str(source), str(self.namespaces[source]), str(destination.address), int(traffic[4:])): each
            for each in self.samples
            for source, destination, traffic in [each]
            if traffic != PING
        }
        with ThreadPoolExecutor(len(pings)) as pool:
            replies = pool.map(self._ping, pings)
            results = self.arena.prober.probe_all(list(probes), 1.0)
        answered = {probes[each.probe] for each in results if each.passed or each.outcome is Outcome.REFUSED}
        return answered | {each for each, replied in zip(pings, replies, strict=True) if replied}

    def _ping(self, sample: Sample) -> bool:
        enter = ["nsenter", f"--net={self.namespaces[sample.source]}"]
        command = [*enter, "ping", "-c1", "-W1", str(sample.destination.address)]
        return subprocess.run(command, stdout=subprocess.DEVNULL).returncode == 0

    def listed_in(self, change: Manifest) -> set[Sample]:
        return {
            each
            for each in self.samples
            if reports.lists(change["sources"], each.source)
            and reports.lists(change["destinations"], each.destination)
            and reports.traffic_of(change, self.arena.oracle.pods.get(each.destination[1:3]))
            & reports.parse_traffic(each.traffic)
        }


async def test_packets_change_exactly_as_reported(lab: Lab, tmp_path: Path) -> None:
    async with arena_of(lab) as arena:
        node = next(pod.node for pod in arena.pods if pod.key == "x/b")
        sampler = Sampler(arena, (await arena.client.request("GET", f"/api/v1/nodes/{node}")).json())
        passing = set(sampler.samples)
        await eventually(sampler.passing, equals=passing)
        for objects in (policies(client="b", port=80, type=8), policies(client="c", port=83, type=0)):
            file = reports.write(tmp_path / "change.yaml", objects)
            opening, closing = set(), set()
            for change in await asyncio.to_thread(
                reports.what_if, "-f", file, "--kubeconfig", lab.kubeconfig
            ):
                (opening if reports.opens(change) else closing).update(sampler.listed_in(change))
            assert closing <= passing
            assert not opening & passing

            for each in objects:
                metadata = each["metadata"]
                await arena.operate(Operation("apply", metadata.get("namespace", ""), metadata["name"], each))
            passing = (passing - closing) | opening
            await eventually(sampler.passing, equals=passing)

    for changed in (opening, closing):
        assert {each.traffic for each in changed} == {DECLARED, UNDECLARED, PING}
        assert {each.source.kind for each in changed} == {POD, NODE, OUTSIDE}
        assert {each.destination.kind for each in changed} == {POD, NODE, OUTSIDE}
