"""What-if finds the same differences between Kubernetes NetworkPolicies as network-config-analyzer.

The two differ in these ways:

- In Antrea an ipBlock also matches Pods, so the random blocks avoid the Pod network.
- The analyzer knows only the Pods that manifests show, so stand-ins are not compared.
- Unlike Kubernetes, it applies Exists and DoesNotExist only to Pods of the policy's own Namespace, so peers
  with a namespaceSelector do not use them.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections import defaultdict
from ipaddress import ip_address
from itertools import pairwise, product
from pathlib import Path

import pytest

from tests.computation.differences import reports
from tests.computation.differences.connections import EVERYTHING, OUTSIDE, POD, End, boundaries
from tests.computation.reachability.states import ADDRESSES
from tests.e2e.policysets import NAMESPACES, Generator, Manifest, World, namespace_manifest, pod_manifest
from tests.support import analyzer

BLOCKS = [
    {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"]},
    {"cidr": "192.0.0.0/8", "except": ["192.0.2.0/25", "192.168.0.0/16"]},
    {"cidr": "192.0.2.0/24"},
    {"cidr": "192.0.2.127/32"},
]
PODS = [End(POD, *key, ip_address(ips[0])) for key, ips in ADDRESSES.items()]
ENDS = PODS + [End(OUTSIDE, "", "", each) for each in boundaries(re.findall(r"[\d.]+/\d+", str(BLOCKS)))]
FIRST_SEED = int(os.environ.get("ANTREA_SEED", "0"))

Difference = dict[tuple[bool, End, End], int]  # the traffic that opens (True) or closes between two ends


def pod(end: End) -> Manifest:
    found = pod_manifest(end.namespace, end.name, "node-1", static=False)
    found["spec"]["containers"] += found["spec"].pop("initContainers", [])  # the analyzer ignores sidecars
    return found | {"status": {"podIPs": [{"ip": str(end.address)}]}}


CLUSTER = [*map(namespace_manifest, NAMESPACES), *map(pod, PODS)]


class ComparablePolicies(Generator):
    def ip_block(self, with_except: bool) -> Manifest:
        return {"ipBlock": self.random.choice(BLOCKS)}

    def peer(self) -> Manifest:
        found = super().peer()
        return self.peer() if "namespaceSelector" in found and "Exist" in str(found) else found


def random_policies(seed: int) -> list[Manifest]:
    generator = ComparablePolicies(seed, World(ADDRESSES), dual=False)
    homes = generator.random.choices(NAMESPACES, k=1 + seed % 6)
    return [generator.policy(home, f"p{n}", generator.spec()).manifest for n, home in enumerate(homes)]


def pairs(sources: list[str], destinations: list[str]) -> list[tuple[End, End]]:
    listed = ([end for end in ENDS if reports.lists(names, end)] for names in (sources, destinations))
    return [(one, other) for one, other in product(*listed) if one[:3] != other[:3]]


def according_to_what_if(directory: Path, before: list[Manifest], after: list[Manifest]) -> Difference:
    found: Difference = defaultdict(int)
    for change in reports.compare(directory, CLUSTER + before, CLUSTER + after):
        for source, destination in pairs(change["sources"], change["destinations"]):
            assert change["change"] in ("Opens", "Closes")
            assert "condition" not in change
            manifest = pod(destination) if destination.kind == POD else None
            found[reports.opens(change), source, destination] |= reports.traffic_of(change, manifest)
    return {key: traffic for key, traffic in found.items() if traffic}


def according_to_analyzer(directory: Path, states: list[list[Manifest]]) -> list[Difference]:
    """Return the difference between each state and the next."""
    scheme: Manifest = {"resourceList": ["state-0.yaml"], "networkConfigList": [], "queries": []}
    for number, policies in enumerate(states):
        name = f"state-{number}"
        file = reports.write(directory / f"{name}.yaml", CLUSTER + policies)
        output = {"outputFormat": "txt_no_fw_rules", "outputPath": f"{name}.txt"}
        scheme["networkConfigList"].append({"name": name, "resourceList": [file.name]})
        scheme["queries"].append({"name": name, "connectivityMap": [name], "outputConfiguration": output})
    (directory / "scheme.yaml").write_text(json.dumps(scheme))
    subprocess.run([*analyzer.command(), "--scheme", directory / "scheme.yaml"], cwd=directory, check=True)
    maps = [connectivity((directory / f"state-{n}.txt").read_text()) for n in range(len(states))]
    return [
        {
            (opens, *pair): traffic
            for pair in old | new
            for opens, traffic in ((False, old[pair] & ~new[pair]), (True, new[pair] & ~old[pair]))
            if traffic
        }
        for old, new in pairwise(maps)
    ]


def connectivity(text: str) -> dict[tuple[End, End], int]:
    """Read lines such as ``x/a[Pod] => y/b[Pod] : {protocols:TCP,dst_ports:80-82}``."""
    found: dict[tuple[End, End], int] = defaultdict(int)
    for sources, destinations, allowed in re.findall(r"(.*) => (.*) : (.*)", text.replace("[Pod]", "")):
        for pair in pairs(sources.split(","), destinations.split(",")):
            found[pair] |= analyzer_traffic(allowed)
    return found


def analyzer_traffic(text: str) -> int:
    if text.lower() == "all connections":
        return EVERYTHING
    found = 0
    for but, protocols, ports in re.findall(r"\{protocols:(all but )?(.*?)(?:,dst_ports:(.*?))?\}", text):
        entries = product(re.findall(r"\w+", protocols), ports.split(","))
        found |= reports.parse_traffic(", ".join(map(" ".join, entries))) ^ (EVERYTHING if but else 0)
    assert found, text
    return found ^ (EVERYTHING if text.startswith("All but") else 0)


@pytest.mark.parametrize("count", [12, pytest.param(200, marks=pytest.mark.soak)])
def test_random_policies_differ_in_the_same_connections(tmp_path: Path, count: int) -> None:
    states = [random_policies(FIRST_SEED + number) for number in range(count + 1)]
    expected = according_to_analyzer(tmp_path, states)
    assert any(expected)
    for number, (before, after) in enumerate(pairwise(states)):
        assert according_to_what_if(tmp_path, before, after) == expected[number], f"state-{number}.yaml"


def test_only_in_antrea_an_ip_block_admits_pods(tmp_path: Path) -> None:
    def admitting(*rules: Manifest) -> list[Manifest]:
        spec = {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": rules}
        return [random_policies(0)[0] | {"spec": spec}]

    before, after = admitting(), admitting({"from": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]})
    (theirs,) = according_to_analyzer(tmp_path, [before, after])
    ours = according_to_what_if(tmp_path, before, after)
    assert theirs == {key: traffic for key, traffic in ours.items() if key[1].kind == OUTSIDE}
    assert {source for _, source, _ in ours.keys() - theirs.keys()} == set(PODS)
