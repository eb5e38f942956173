"""The examples and commands of the README and of the pages about policies do what these pages say."""

from __future__ import annotations

import contextlib
import io
import json
import re
import subprocess
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from antctl import main
from antctl.explain import flows
from apis.kubernetes.enforcement import OPEN_CONNECTIONS
from client.errors import ApiError
from client.rest import RestClient
from lab.apply import Applier, apply_all
from lab.handle import Lab
from lab.inventory import LabPod
from lab.probing import Probe, Prober
from lab.probing.model import PASSED
from tests.docs.reader import SKIP, LabReader
from tests.e2e.examples import DOCS, EXAMPLES, blocks, claims_of
from tests.e2e.policysets import ENFORCEMENT, Manifest, annotated
from tests.e2e.test_audit_log import find
from tests.support.patience import stretched
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4-alpha"), pytest.mark.timeout(600)]

PATIENCE = 60.0


def example(name: str) -> Manifest:
    found: Manifest = list(yaml.safe_load_all(EXAMPLES[name]))[-1]
    return found


@dataclass
class Shop:
    lab: Lab
    client: RestClient
    prober: Prober
    pods: dict[str, LabPod]

    def probe(self, source: str, target: str) -> Probe | None:
        """None where an end is outside of the lab: nothing is sent there."""
        name, port, protocol = re.findall(r"(.*):(\d+)/?(\w*)", target)[0]
        if name not in self.pods or "/" not in source:
            return None
        where = self.pods[source].netns if source in self.pods else self.lab.node_netns(source.split("/")[1])
        return Probe(source, str(where), self.pods[name].ips[0], int(port), protocol.upper() or "TCP", name)

    def passes(self, source: str, target: str, seconds: float = 0.3) -> bool:
        probe = self.probe(source, target)
        assert probe is not None
        return self.prober.probe(probe, seconds).outcome in PASSED

    def explain(self, *words: str) -> str:
        return self.antctl("explain", *words)

    def antctl(self, *words: str) -> str:
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            assert main.run(["antctl", *words, "--kubeconfig", str(self.lab.kubeconfig)]) == 0
        return printed.getvalue()

    def kubectl(self, words: str) -> list[list[str]]:
        command = ["kubectl", "--kubeconfig", str(self.lab.kubeconfig), *words.split()]
        command.append(f"--cache-dir={self.lab.directory.path}/kubectl")
        return [
            line.split()
            for line in subprocess.check_output(command, text=True, timeout=stretched(60)).splitlines()
        ]

    @contextlib.asynccontextmanager
    async def having(self, *policies: Manifest) -> AsyncIterator[None]:
        await apply_all(self.client, policies)
        try:
            yield
        finally:
            for policy in policies:
                await Applier(self.client).delete(policy)


@pytest.fixture(scope="module")
def lab(lab: Lab) -> Lab:
    command = ["kubectl", "--kubeconfig", lab.kubeconfig, "apply", "-f", DOCS / "examples/shop.yaml"]
    subprocess.run(command, check=True, timeout=120)
    return lab


@pytest.fixture
async def shop(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Shop]:
    # Agents are reached from inside of the lab only; test_answers asks them for flows.
    monkeypatch.setattr(flows, "enforcing", lambda *_: flows.Flows())
    keys = ["shop/web", "shop/db", "office/client", "monitoring/prometheus", "kube-system/dns"]
    async with lab.client() as client:
        pods = await lab.wait_pods_ready(client, keys, timeout=120)
        with Prober(lab.directory.probe_ports) as prober:
            yield Shop(lab, client, prober, {pod.key: pod for pod in pods})


MARKS = {
    "tenants": pytest.mark.packets("AntreaPolicy"),
    "nodes": pytest.mark.packets("NodeNetworkPolicy"),
    "monitoring": pytest.mark.packets("ClusterNetworkPolicy"),
    "no-office": pytest.mark.packets("AdminNetworkPolicy"),
}


@pytest.mark.parametrize("name", [pytest.param(name, marks=MARKS.get(name, ())) for name in EXAMPLES | MARKS])
async def test_example(shop: Shop, name: str) -> None:
    claims = {(source, target): word for (source, target), word in claims_of(EXAMPLES[name]).items()}
    sent = {ends: word == "allowed" for ends, word in claims.items() if shop.probe(*ends)}
    await eventually(lambda: all(shop.passes(*ends) for ends in sent))
    async with shop.having(*yaml.safe_load_all(EXAMPLES[name])):
        await eventually(lambda: {ends: shop.passes(*ends) for ends in sent}, equals=sent)
        await eventually(
            lambda: {ends: shop.explain(*ends).split("\n")[0].split()[-1].lower() for ends in claims},
            equals=claims,
        )


async def test_a_misspelt_annotation_is_refused(shop: Shop) -> None:
    for name in ("db", "payments", "tenants", "monitoring", "no-office", "default"):
        with pytest.raises(ApiError, match=f"{ENFORCEMENT} is 'adit': set it to 'audit'"):
            await apply_all(shop.client, [annotated(example(name), "adit")])
        with pytest.raises(ApiError, match=f"{OPEN_CONNECTIONS} is 'End': set it to 'end'"):
            await apply_all(shop.client, [annotated(example(name), "End", OPEN_CONNECTIONS)])


@pytest.mark.packets("NetworkPolicyStats")
async def test_from_staged_to_enforced(shop: Shop) -> None:
    client, web, node = (
        ("office/client", "shop/db:5432"),
        ("shop/web", "shop/db:5432"),
        ("node/" + shop.pods["shop/db"].node, "shop/db:5432"),
    )
    policies = [yaml.safe_load(blocks("tasks/staged-policies.md")[0]), annotated(example("nodes"), "audit")]

    def realized() -> bool:
        answers = (json.loads(shop.explain(*ends, "-o", "json"))["status"] for ends in (client, node))
        return all('"InForce"' in json.dumps(each.get("staged")) for each in answers)

    def table(words: str, columns: int) -> list[list[str]]:
        return [row[:columns] for row in shop.kubectl(f"get {words} --no-headers") if row]

    async with shop.having(*policies):
        await eventually(realized, equals=True)
        assert all(shop.passes(*ends, 30) for ends in (client, client, client, web, node))
        words = "policy=K8sNetworkPolicy:shop/db rule=<nil> from=office/client to=shop/db"
        await find(
            shop.lab, f"IngressDefaultRule K8sNetworkPolicy <nil> Ingress WouldDrop .* {words}", PATIENCE
        )
        now, _, then = shop.explain(*client).partition("if the staged policies were enforced: Denied")
        assert now.startswith("office/client → shop/db, TCP port 5432: Allowed")
        assert "K8sNetworkPolicy:shop/db (staged)" in then
        await eventually(
            lambda: sorted([row[0].split("/")[1], *row[1:]] for row in table("staged -n shop", 3)),
            equals=[["acnp:nodes", "1", "0"], ["netpol:db", "3", "1"]],
        )
        assert table("networkpolicystats -n shop", 2) == [["db", "0"]]
        assert shop.kubectl("get acnp nodes")[1][-1] == "audit"
        assert [row[-1] for row in table("networkpolicies.controlplane.antrea.io", 3)] == ["audit"] * 2
        listed = shop.antctl("get", "networkpolicy").splitlines()
        assert [line.split()[-1] for line in listed] == ["ENFORCEMENT", "audit", "audit"]
        status = "{.status.observedGeneration},{.status.phase},{.status.conditions[1].type}"
        await eventually(
            lambda: shop.kubectl(f"get acnp nodes -o jsonpath={status}"), equals=[["1,Realized,Staged"]]
        )

        shop.kubectl(f"annotate networkpolicy db -n shop {ENFORCEMENT}=enforce --overwrite")
        shop.kubectl(f"annotate acnp nodes {ENFORCEMENT}-")
        async with shop.having(
            example("monitoring"),
            example("office") | {"spec": {"podSelector": {"matchLabels": {"app": "none"}}}},
        ):
            denied = (client, node, ("office/client", "shop/web:80"))
            await eventually(lambda: any(shop.passes(*ends) for ends in denied), equals=False)
            assert shop.passes(*web, 30)
            assert table("staged -A", 1) == []
            assert "ENFORCEMENT" not in shop.kubectl("get networkpolicies.controlplane.antrea.io")[0]
            await eventually(
                lambda: [row[0] for row in table("clusternetworkpolicystats", 2) if row[1] != "0"],
                equals=["acnp:nodes", "cnp:strangers"],
            )
            by_sessions = "networkpolicystats -n shop --sort-by=.trafficStats.sessions"
            await eventually(lambda: table(by_sessions, 2), equals=[["office", "0"], ["db", "1"]])
            rules = "get networkpolicystats db -n shop -o jsonpath={.ruleTrafficStats[*].name}"
            assert shop.kubectl(rules) == [["ingress[0]"]]


@pytest.fixture
def reader(shop: Shop, tmp_path: Path) -> Iterator[LabReader]:
    made = LabReader(tmp_path, shop.lab)
    yield made
    made.tidy()


@pytest.mark.parametrize("page", ["../README.md", "operations/troubleshoot-connection.md"])
def test_the_commands_of(reader: LabReader, page: str) -> None:
    reader.follow(page, only=["Try it in a lab"] if "README" in page else [])


def test_the_commands_of_the_pages_about_policies(reader: LabReader) -> None:
    (reader.directory / "policy.yaml").write_text(EXAMPLES["deny-ingress"])
    reader.follow("tasks/policies.md", {"https://": SKIP})  # the lab has that CRD from tests/data
    reader.run(f"kubectl apply -f - <<END\n{blocks('tasks/staged-policies.md')[0]}END")
    reader.follow("tasks/staged-policies.md")
    reader.run("kubectl get networkpolicystats -n shop -o name  # prints: /db")
    reader.follow("tasks/policy-statistics.md")
