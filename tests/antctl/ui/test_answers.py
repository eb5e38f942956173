"""What the pages say of objects that the lab of test_pages.py does not have."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from itertools import product
from typing import Any

import msgspec
import pytest
import yaml

from antctl.errors import CommandError
from antctl.repository.kinds import WORDS
from antctl.repository.state import State, understood
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.overview.findings import findings
from antctl.ui.reachability.grid import grid, parties
from antctl.ui.whatif import plan
from antctl.ui.widgets.display import tag
from computation.reachability.ends import Traffic
from tests.computation.oracle import Oracle
from tests.computation.reachability.states import enforced, states
from tests.e2e.nativeverdicts import NativeOracle


@pytest.fixture
def cluster() -> Cluster:
    """Not started: the test puts in what watches would."""
    return Cluster("test", None, None, ["default"], None)


def put(cluster: Cluster, word: str, spec: str, name: str = "p") -> None:
    kind = WORDS[word]
    namespace = "shop" if kind.namespaced else ""
    document = {
        "metadata": {"name": name, "namespace": namespace, "uid": word + name},
        "spec": yaml.safe_load(f"{{{spec}}}"),
    }
    cluster.inputs[kind].put((namespace, name), kind.codec.object(msgspec.json.encode(document)))


@pytest.mark.parametrize("seed, native", list(product(range(4), (False, True))))
async def test_the_matrix_follows_changes_and_agrees_with_the_oracle(
    cluster: Cluster, seed: int, native: bool
) -> None:
    for state in states(seed, native):
        objects = [pair for each in state.objects for pair in understood("", each, [], workloads=False)]
        for kind, watched in cluster.inputs.items():
            now = {
                (each.metadata.namespace, each.metadata.name): each for its, each in objects if its is kind
            }
            for key in now.keys() | watched.objects.keys():
                watched.put(key, now.get(key))
        model = await cluster.computed.ask(lambda model: model)
        oracle, probe = (NativeOracle if native else Oracle)(enforced(state.objects)), state.probes[0]
        sides = parties(model, "", False) + parties(model, "", True)
        assert len(sides) == 12
        cells = [cell for row in grid(model, sides, sides, Traffic(*probe)).cells for cell in row]
        for (source, destination), cell in zip(product(sides, sides), cells, strict=True):
            said = {
                oracle.allowed(a, b, *probe, family)
                for a, b, family in product(source.pods, destination.pods, (4, 6))
                if a != b
            }
            assert (bool(cell.passes), bool(cell.stops)) == (True in said, False in said)


async def test_all_kinds_come_in_the_order_in_which_they_decide_and_go_again(cluster: Cluster) -> None:
    everybody, applied = "subject: {namespaces: {}}", "appliedTo: [{podSelector: {}}]"
    order = [
        ("annp", f"tier: own, {applied}"),
        ("cnp", f"tier: Admin, {everybody}"),
        ("anp", everybody),
        ("netpol", ""),
        ("acnp", f"tier: Baseline, {applied}"),
        ("banp", everybody),
    ]
    for word, spec in [
        *reversed(order),
        ("tier", "priority: 7"),
        ("cg", "podSelector: {}"),
        *product(("ns", "node", "svc", "ee", "pod"), [""]),
    ]:
        put(cluster, word, spec, "own")
    assert [each.short for each in cluster.policies.search()] == [word for word, _ in order]
    assert await cluster.computed.ask(lambda model: len(model.records)) == 6
    for watched in cluster.inputs.values():
        for key in list(watched.objects):
            watched.put(key, None)
    assert await cluster.computed.ask(lambda model: model.records) == {}


@pytest.mark.parametrize(
    "word, rule, said",
    [
        ("annp", "to: [{podSelector: {}}, {group: g}]", "to all Pods in shop; or Group g: any port"),
        ("annp", "to: [{namespaceSelector: {}}]", "to all Pods in all Namespaces: any port"),
        ("annp", "toServices: [{name: db}]", "to Service shop/db: any port"),
        ("acnp", "to: [{namespaces: {match: Self}}]", "to all Pods in the same Namespace: any port"),
        ("acnp", "to: [{ipBlock: {cidr: '::/0', except: ['::/9']}}]", "to ::/0 except ::/9: any port"),
        ("acnp", "ports: [{protocol: UDP, port: 1, endPort: 9}]", "to anywhere: UDP 1–9"),
        ("acnp", "protocols: [{icmp: {icmpType: 0}}]", "to anywhere: ICMP type 0"),
        ("acnp", "l7Protocols: [{http: {method: GET}}]", "to anywhere: any port, only HTTP GET"),
        ("anp", "to: [{nodes: {}}], ports: [{portNumber: {port: 22}}]", "to all Nodes: TCP 22"),
        (
            "cnp",
            "to: [{pods: {podSelector: {matchLabels: {a: b}}}}]",
            "to Pods with a=b in all Namespaces: any port",
        ),
        ("cnp", "protocols: [{udp: {destinationPort: {range: {start: 1, end: 9}}}}]", "to anywhere: UDP 1–9"),
    ],
)
def test_a_rule_in_words(cluster: Cluster, word: str, rule: str, said: str) -> None:
    put(cluster, word, f"egress: [{{{rule}}}]")
    assert [f"{each.peers}: {each.traffic}" for each in cluster.policies.search()[0].rules] == [said]


def test_agents_that_are_silent_missing_or_not_encrypted_are_named(cluster: Cluster) -> None:
    def report(name: str, minutes: int, **condition: Any) -> None:
        condition["lastHeartbeatTime"] = (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()
        cluster.agents.put(("", name), {"metadata": {"name": name}, "agentConditions": [condition]})

    report("a", 0, type="TrafficEncrypted", status="False", message="WireGuard: no handshake with b")
    report("b", 10, type="AgentHealthy", status="True")
    put(cluster, "node", "", "c")
    said = "\n".join(f"{each.what}: {each.who}: {each.why}" for each in findings(cluster))
    assert "Not encrypted: Node a: WireGuard: no handshake with b" in said
    assert "Agent of a" not in said
    assert "Agent of b: It has not reported for 10 minutes" in said
    assert "Agent of c: It has never reported" in said


HEAD = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\n"


@pytest.mark.parametrize(
    "text, said",
    [
        ("", "no object"),
        ("a: [", "the editor"),
        (HEAD, "name"),
        ((HEAD + "metadata: {name: a}\n---\n") * 2, "twice"),
        ("{apiVersion: v1, kind: Pod, metadata: {name: a}}", "no policy"),
        pytest.param("#" * 500_001, "takes 500,000", id="long"),
        (f"{HEAD}metadata: {{name: a}}\n{HEAD}metadata: {{name: b}}", "twice, on lines 1 and 4"),
    ],
)
def test_the_editor_says_what_is_wrong(text: str, said: str) -> None:
    with pytest.raises(CommandError, match=said):
        plan.applying(State({}), text, "default")


def test_control_characters_are_shown_and_not_obeyed() -> None:
    assert tag("td", ["é\u202ea\x1b\n"]).children == ["é\\u202ea\\u001b\n"]
