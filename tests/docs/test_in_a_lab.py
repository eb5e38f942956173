"""The commands of the features' pages, in one lab that has what all of them ask for."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.handle import Lab
from tests.docs.reader import SKIP, LabReader
from tests.support.lab import running_lab

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.timeout(900)]

ON_NODE = "antrea-lab exec node/node-1 -- {}"


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    gates = {"NodeNetworkPolicy": True}
    with running_lab("manual", nodes=3, controllers=3, proxy_all=True, feature_gates=gates) as running:
        yield running


@pytest.fixture
def reader(lab: Lab, tmp_path: Path) -> Iterator[LabReader]:
    made = LabReader(tmp_path, lab)
    yield made
    made.tidy()


def test_services(reader: LabReader) -> None:
    reader.follow("services.md")
    printed = reader.follow("services-host.md", {"nft ": ON_NODE, "ip route": ON_NODE})
    assert reader.run("echo -n $PORT") in printed
    assert "via 169.254.0.253 dev antrea-gw0" in printed


def test_node_port_local(reader: LabReader) -> None:
    reader.follow("nodeportlocal.md")


def test_node_policies(reader: LabReader) -> None:
    reader.follow("node-policies.md", {"nft delete": ON_NODE})


def test_traceflow(reader: LabReader) -> None:
    beside = (
        "{} & while kill -0 $! 2>&-; do antrea-lab probe client web:80 --timeout 0.2 || true; done; wait $!"
    )
    reader.follow("traceflow.md", {" -L ": beside})


def test_egress(reader: LabReader) -> None:
    reader.follow("egress.md", {"egress -w": "kubectl get egress | grep -v $NODE  # prints: node-"})


def test_flow_export(reader: LabReader) -> None:
    reader.run("kubectl create namespace monitoring; kubectl run web --image=web")
    reader.follow("flow-export.md")
    may = "kubectl auth can-i -n monitoring --as system:serviceaccount:kube-system:antrea-agent get"
    reader.run(f"{may} secret/collector-client && {may} configmap/collector-ca && ! {may} secret/other")


def test_the_ui(reader: LabReader) -> None:
    """tests/antctl/ui drives its pages."""
    instead = {"pipx": SKIP, "antctl ui": "{} --no-browser >address 2>log & echo $! >pid"}
    reader.follow("ui.md", instead, only=["Install and start"])
    try:
        reader.run(
            """curl -sfL --noproxy '*' -c cookies "$(grep -o 'http://127.*' address)"  # prints: <html"""
        )
    finally:
        reader.run("cat log; kill $(cat pid)")


def test_the_lab(reader: LabReader) -> None:
    (reader.directory.parent / "next").symlink_to(reader.directory)
    reader.follow("lab.md")


def test_several_controllers(reader: LabReader) -> None:
    reader.follow("high-availability.md")
