"""The addresses, names and limits of a lab with several clusters."""

from __future__ import annotations

import itertools
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest
from click.testing import CliRunner

from lab import addressing
from lab.cli import main
from lab.clusterset import ClusterSet
from lab.directory import LabDirectory, LabFacts, labs, new_token
from lab.errors import LabError


@pytest.fixture(autouse=True)
def _own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANTREA_LAB_HOME", str(tmp_path))
    monkeypatch.delenv("ANTREA_LAB", raising=False)


def test_clusters_have_disjoint_ranges() -> None:
    ranges = []
    for cluster in range(1, addressing.MAX_CLUSTERS + 1):
        pods, nodes = addressing.cluster_cidrs("dual", cluster), addressing.underlay_cidr(cluster)
        ranges += [*pods, nodes, *addressing.service_cidrs("dual", cluster), addressing.link_address(cluster)]
        node = addressing.node_addresses(addressing.MAX_NODES, "dual", 2, cluster)
        assert ip_address(node.underlay[0]) in ip_network(nodes)
        assert all(ip_network(a).subnet_of(ip_network(b)) for a, b in zip(node.pod_cidrs, pods, strict=True))
    assert not [(a, b) for a, b in itertools.combinations(map(ip_network, ranges), 2) if a.overlaps(b)]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("0", "2 to 5 clusters, not 0"),
        ("6", "2 to 5 clusters, not 6"),
        ("2 --nodes 0", "needs nodes"),
        ("2 --ip-family ipv6", "needs IPv4"),
        ("2 --external-nodes 1", "no external nodes"),
        ("2 --feature-gates Multicluster=false", "needs the feature gate"),
        (f"2 --name {'a' * 18}", "at most 17 characters"),
    ],
)
def test_unsupported_options_are_rejected_before_anything_is_created(options: str, message: str) -> None:
    done = CliRunner().invoke(main, f"up --clusters {options}")
    assert done.exit_code == 1
    assert message in done.output
    assert not list(labs())


def test_down_removes_crashed_clusters_but_not_an_unrelated_lab_with_such_a_name() -> None:
    names = ["lab", "lab-c2", "lab-c3"]
    for number, name in enumerate(names[:2], 1):
        facts = LabFacts(name, new_token(), cluster=number, clusterset=names, clusterset_token="shared")
        LabDirectory(name).create(facts)
    LabDirectory("lab-c3").create(LabFacts("lab-c3", new_token()))
    with pytest.raises(LabError, match="no cluster 3; it has cluster-1, cluster-2"):
        ClusterSet("lab").cluster(3)
    assert CliRunner().invoke(main, "down").exit_code == 0
    assert [lab.name for lab in labs()] == ["lab-c3"]


def test_an_ordinary_lab_has_no_clusters_to_choose_from() -> None:
    LabDirectory("lab").create(LabFacts("lab", new_token()))
    clusterset = ClusterSet("lab")
    (lab,) = clusterset.clusters
    assert clusterset.locate("cluster-2/web", lab) == (lab, "cluster-2/web")  # a Namespace's name
    assert "has one cluster" in CliRunner().invoke(main, "logs --cluster 2").output
