"""The commands of the features' pages, in one lab that has what all of them ask for."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.handle import Lab
from tests.docs.reader import SKIP, LabReader
from tests.support.lab import running_lab
from tests.support.whatif import antrea_policy

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

ON_NODE = "antrea-lab exec node/node-1 -- {}"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    gates = {"NodeNetworkPolicy": True}
    settings = tmp_path_factory.mktemp("manual") / "antrea-agent.conf"
    settings.write_text("memberlist: {gossipFailureTimeout: 5s}")  # egress.md waits for one failover
    with running_lab(
        "manual", nodes=3, controllers=3, proxy_all=True, feature_gates=gates, agent_config=settings
    ) as running:
        yield running


@pytest.fixture
def reader(lab: Lab, tmp_path: Path) -> Iterator[LabReader]:
    made = LabReader(tmp_path, lab)
    yield made
    made.tidy()


def test_services(reader: LabReader) -> None:
    reader.follow("tasks/services.md")
    printed = reader.follow("concepts/services-host.md", {"nft ": ON_NODE, "ip route": ON_NODE})
    assert reader.run("echo -n $PORT") in printed
    assert "via 169.254.0.253 dev antrea-gw0" in printed


def test_what_if_reports_a_policy_past_a_limit(reader: LabReader) -> None:
    rules = ", ".join(f"{{action: Drop, ports: [{{port: {port}}}]}}" for port in range(1, 82))
    draft = antrea_policy("p", f"tier: baseline, ingress: [{rules}]").replace("shop", "default")
    printed = reader.run(f"echo '{draft}' | antctl what-if -f -  # exits with 1")
    assert "namespaceLimits.baselinePriorities" in printed


def test_a_shared_cluster(reader: LabReader) -> None:
    reader.follow("tasks/shared-cluster.md")
    reader.run("kubectl -n store delete pods --all --now; kubectl delete namespace store")
    reader.run("kubectl label tiers emergency securityops policy.antrea.io/restricted-")


def test_quarantine(reader: LabReader) -> None:
    reader.follow("tasks/quarantine.md")


def test_node_port_local(reader: LabReader) -> None:
    reader.follow("tasks/nodeportlocal.md")


def test_node_policies(reader: LabReader) -> None:
    # e2e/test_node_policy_reboot.py recovers from a lockout, and vm/test_stock_nodes.py installs the unit.
    reader.follow("tasks/node-policies.md", only=["Try it in a lab"])


def test_traceflow(reader: LabReader) -> None:
    beside = (
        "{} & while kill -0 $! 2>&-; do antrea-lab probe client web:80 --timeout 0.2 || true; done; wait $!"
    )
    reader.follow("tasks/traceflow.md", {" -L ": beside})
    reader.run("antctl query networkpolicyevaluation client pod/web  # prints: Isolate")
    reader.run("antrea-lab exec node/node-1 -- antctl trace-packet client web:53/udp  # prints: tp_dst=53")


def test_the_proxy_to_the_controller(reader: LabReader) -> None:
    reader.run("antctl proxy --controller -p 0  # exits with 1 and prints: use `antrea-lab antctl proxy`")
    reader.run("antrea-lab antctl proxy --controller -u api >log 2>&1 & echo $! >pid")
    try:
        reader.run(
            "curl -s --noproxy '*' --unix-socket api http://localhost/metrics  # prints: antrea_controller_"
        )
    finally:
        reader.run("cat log; kill $(cat pid)")


def test_egress(reader: LabReader) -> None:
    reader.follow("tasks/egress.md", {"egress -w": "kubectl get egress | grep -v $NODE  # prints: node-"})


def test_egress_addresses(reader: LabReader) -> None:
    reader.follow("tasks/egress-addresses.md")
    reader.run("kubectl label nodes --all topology.kubernetes.io/zone-")


def test_flow_export(reader: LabReader) -> None:
    reader.run("kubectl create namespace monitoring; kubectl run web --image=web")
    reader.follow("tasks/flow-export.md")
    may = "kubectl auth can-i -n monitoring --as system:serviceaccount:kube-system:antrea-agent get"
    reader.run(f"{may} secret/collector-client && {may} configmap/collector-ca && ! {may} secret/other")


def test_the_ui(reader: LabReader) -> None:
    """tests/antctl/ui drives its pages."""
    instead = {"pipx": SKIP, "antctl ui": "{} --no-browser >address 2>log & echo $! >pid"}
    reader.follow("tasks/ui.md", instead, only=["Install and start"])
    try:
        reader.run(
            """curl -sfL --noproxy '*' -c cookies "$(grep -o 'http://127.*' address)"  # prints: <html"""
        )
    finally:
        reader.run("cat log; kill $(cat pid)")


def test_the_lab(reader: LabReader) -> None:
    (reader.directory.parent / "next").symlink_to(reader.directory)
    reader.follow("get-started/lab.md")


def test_several_controllers(reader: LabReader) -> None:
    reader.follow("operations/high-availability.md")
