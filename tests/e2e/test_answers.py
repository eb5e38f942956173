"""`antctl explain` and `antctl what-if` say what packets then do, in each cell of generated mixtures."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from antctl.output.names import policy_text
from client.rest import RestClient
from lab.handle import Lab
from lab.inventory import probe_between
from lab.probing import Prober
from tests.computation.oracle import Oracle
from tests.e2e.nativesets import EveryKindGenerator, NativeGenerator
from tests.e2e.nativeverdicts import NativeOracle
from tests.e2e.pathlab import STOPPED, PathLab
from tests.e2e.pathsets import EGRESS_IP
from tests.e2e.policysets import Generator, Operation
from tests.e2e.runner import SETTLE, Arena, Cell
from tests.e2e.test_audit_log import logged
from tests.e2e.test_policy_sets import seeds
from tests.support.lab import command, running_lab
from tests.support.sharedlabs import DEFINITIONS, POLICY_API_GATES

PATH = "/apis/reachability.antrea.io/v1alpha1/connectionreviews"
AT_ONCE = 16

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


class ExplainedArena(Arena):
    """Where packets agree with the oracle, explanations have to as well."""

    would_close = 0  # cells so far

    def cells(self, probes: Sequence[tuple[str, int]]) -> list[Cell]:
        """Where the oracle knows Nodes, also from each to its pods."""
        found = super().cells(probes)
        for pod in self.pods if isinstance(self.oracle, NativeOracle) else ():
            node = replace(pod, namespace="", name=pod.node, netns=str(self.lab.node_netns(pod.node)))
            found += [Cell(node, pod, protocol, port, 4) for protocol, port in probes if protocol == "TCP"]
        return found

    async def disagreements(self, probes: Sequence[tuple[str, int]], settle: float = SETTLE) -> list[str]:
        wrong = await super().disagreements(probes, settle)
        if wrong:
            return wrong
        turns, if_enforced = asyncio.Semaphore(AT_ONCE), self.if_enforced()
        would_close: list[tuple[Cell, dict[str, Any]]] = []

        async def explained(cell: Cell) -> str:
            async with turns:
                now = await review(self.client, cell)
            then = now.get("staged", now)
            verdicts = [now["verdict"], then["verdict"]]
            would = if_enforced.allowed(
                cell.source.key, cell.destination.key, cell.protocol, cell.port, cell.family
            )
            if verdicts != ["Allowed" if each else "Denied" for each in (self.expected(cell), would)]:
                return f"{cell}: without and with staged policies it is explained as {verdicts}"
            if verdicts == ["Allowed", "Denied"] and cell.source.namespace:  # Nodes log to the kernel
                side = "egress" if then["egress"]["verdict"] == "Denied" else "ingress"
                would_close.append((cell, then[side]))
            return ""

        wrong = [text for text in await asyncio.gather(*map(explained, self.cells(probes))) if text]
        return wrong or await self._unlogged(would_close, 3 * settle)

    async def _unlogged(self, would_close: list[tuple[Cell, dict[str, Any]]], patience: float) -> list[str]:
        """What staged policies would close is in np.log, in the words of its explanation."""
        self.would_close += len(would_close)
        missing = {
            f"{decider(answer)} from={cell.source.key} to={cell.destination.key}": cell
            for cell, answer in would_close
        }
        deadline = asyncio.get_running_loop().time() + patience
        while missing and asyncio.get_running_loop().time() < deadline:
            await self._probe(list(missing.values()))
            await asyncio.sleep(0.3)
            lines = {line[line.index("policy=") :] for line in logged(self.lab) if " Would" in line}
            missing = {words: cell for words, cell in missing.items() if words not in lines}
        return [f"{cell}: np.log has no line with {words}" for words, cell in missing.items()]


def decider(answer: dict[str, Any]) -> str:
    """The staged rule or policies because of which a direction would be denied."""
    if "decisive" not in answer and all(
        rule.get("staged") for rule in answer["rules"] if "priority" not in rule
    ):
        return f"policy={','.join(sorted(map(policy_text, answer['isolating'])))} rule=<nil>"
    *_, rule = (rule for rule in answer["rules"] if rule.get("staged") and rule["answer"] == "Fits")
    return f"policy={policy_text(rule['policy'])} rule={rule['rule']}"


async def review(client: RestClient, cell: Cell) -> dict[str, Any]:
    spec = {
        "source": {"pod": {"namespace": cell.source.namespace, "name": cell.source.name}},
        "destination": {"pod": {"namespace": cell.destination.namespace, "name": cell.destination.name}},
        "protocol": cell.protocol,
        "port": cell.port,
    }
    if not cell.source.namespace:
        spec["source"] = {"node": cell.source.name}
    status: dict[str, Any] = json.loads(await client.create(PATH, {"spec": spec}))["status"]
    return status


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    gates = {**POLICY_API_GATES, "NodeNetworkPolicy": True, "L7NetworkPolicy": True}
    with running_lab("answers", feature_gates=gates, load=DEFINITIONS, proxy_all=True) as running:
        yield running


@pytest_asyncio.fixture
async def client(lab: Lab) -> AsyncIterator[RestClient]:
    async with lab.client() as found:
        yield found


async def arena(lab: Lab, client: RestClient, prober: Prober, oracle: Oracle) -> ExplainedArena:
    made = ExplainedArena(lab, client, prober, [4], oracle=oracle)
    await made.prepare(lab.directory.nodes())
    return made


@pytest.mark.parametrize(("generator", "oracle"), [(Generator, Oracle), (NativeGenerator, NativeOracle)])
async def test_explanations_packets_and_the_oracle_agree(
    lab: Lab, client: RestClient, generator: type[Generator], oracle: type[Oracle]
) -> None:
    with Prober(lab.directory.probe_ports) as prober:
        place = await arena(lab, client, prober, oracle())
        for seed in seeds(4000, 2):
            assert await place.run(generator(seed, place.world, dual=False).generate()) == []


async def test_every_kind_staged_and_enforced(lab: Lab, client: RestClient) -> None:
    with Prober(lab.directory.probe_ports) as prober:
        place = await arena(lab, client, prober, NativeOracle())
        for seed in seeds(5000, 10):
            assert await place.run(EveryKindGenerator(seed, place.world, dual=False).generate()) == []
            if place.would_close:
                return
    pytest.fail("no staged policy would close anything")


async def test_the_flow_that_enforces_it_counts_and_a_change_does_what_was_said(
    lab: Lab, client: RestClient, tmp_path: Path
) -> None:
    """An isolating policy: what-if says what closes, packets then stop, and explain shows the flow that stops
    them, on the node of the pod."""
    spec = {"podSelector": {"matchLabels": {"pod": "a"}}, "policyTypes": ["Ingress"]}
    manifest = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"namespace": "x", "name": "closed"},
        "spec": spec,
    }
    file = tmp_path / "change.json"
    file.write_text(json.dumps(manifest))
    with Prober(lab.directory.probe_ports) as prober:
        place = await arena(lab, client, prober, Oracle())
        code, text = await antctl(lab, "what-if", "-f", str(file), "-o", "json")
        assert code == 2
        changes = json.loads(text)["changes"]
        assert {
            (each["scope"], *each["destinations"], each["portRanges"]) for each in changes if "scope" in each
        } == {("OtherPeers", "x/a", "any port"), ("UndeclaredPorts", "x/a", "any port")}
        closing = {
            (source, destination, change["protocol"], change["port"])
            for change in changes
            if "scope" not in change
            for source in change["sources"]
            for destination in change["destinations"]
            if source != destination and change["change"] == "Closes"
        }
        assert {destination for _, destination, _, _ in closing} == {"x/a"}
        assert len(closing) == 8 * 7  # from each of the others, to each port that it declares

        await place.operate(Operation("apply", "x", "closed", manifest))
        assert await place.disagreements([("TCP", 80)]) == []
        code, _ = await antctl(lab, "what-if", "-f", str(file))
        assert code == 0, "it is there already"

        pods = {pod.key: pod for pod in place.pods}
        probe = probe_between(pods["y/b"], pods["x/a"], 80, "TCP", 4)
        assert probe is not None

        async def packets() -> int:
            _, answer = await antctl(lab, "explain", "y/b", "x/a:80", "-o", "json")
            ingress = json.loads(answer)["status"]["ingress"]
            assert (ingress["verdict"], ingress["isolating"][0]["name"]) == ("Denied", "closed")
            assert ingress["enforcement"] == {"node": pods["x/a"].node, "state": "InForce"}
            assert all("table=IngressDefaultRule" in flow for flow in ingress["flows"])
            return int(ingress["packets"])

        before = await packets()
        await asyncio.to_thread(prober.probe_all, [probe], 0.3)
        assert await packets() > before
        await place.clear()


async def test_explanations_follow_packets_through_services_egresses_and_nodes(
    lab: Lab, client: RestClient
) -> None:
    with Prober(lab.directory.probe_ports) as prober:
        place = PathLab(lab, client, prober)
        async with place.running():
            for seed in seeds(6003, 3):
                wrong = await place.disagreements(seed)
                assert not wrong, "\n".join(wrong)
    assert {STOPPED, "web-1", "host-2", f"outside sees {EGRESS_IP}"} <= place.results


async def antctl(lab: Lab, *words: str) -> tuple[int, str]:
    """Inside the lab, where the agents are reached."""
    variables = {**os.environ, "ANTREA_LAB": lab.name, "KUBECONFIG": str(lab.kubeconfig)}
    done = await asyncio.to_thread(
        subprocess.run,
        [command("antrea-lab"), "antctl", *words],
        env=variables,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode in (0, 2), done.stderr
    return done.returncode, done.stdout
