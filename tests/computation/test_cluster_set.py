"""Peers with ``scope: ClusterSet``, from the written policy to the rules that an agent decodes."""

from __future__ import annotations

import json
import tracemalloc
from ipaddress import IPv4Network

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.core.policies import wire
from agent.core.policies.objects import Rule
from apis.controlplane.json import to_json
from apis.controlplane.records import PolicyRecord
from apis.multicluster.identities import UNKNOWN_ID, normalized_label
from apis.multicluster.stretched import CLUSTER_INFO_IMPORTS, NAMESPACE_NAME, IdentitySpec, PeerCluster
from computation.graph import Graph
from tests.computation import meanings, strategies
from tests.computation.harness import upsert
from tests.computation.manifests import Manifest, namespace, pods
from tests.computation.test_native_translation import cluster_policy, drop

SCOPE = {"scope": "ClusterSet"}
HOME = {NAMESPACE_NAME: "x", "tier": "web"}  # the labels of the only local Namespace
Identity = tuple[int, dict[str, str], dict[str, str]]  # ID, Namespace labels, Pod labels


class Computed:
    """A graph with one policy."""

    def __init__(self, *ingress: Manifest, home: str = "") -> None:
        self.graph = Graph()
        self.set_identity = self.graph.cluster_set.set_identity
        upsert(self.graph, namespace("x", HOME))
        upsert(self.graph, cluster_policy(home=home, ingress=list(ingress)))

    def body(self) -> bytes:
        for change in self.graph.flush():
            if isinstance(change.new, PolicyRecord):
                self._record = change.new
        source = wire.pb.NetworkPolicy.FromString(self._record.body[self._record.source_at :])
        assert [field.name for field, _ in source.ListFields()] == ["sourceRef"]
        return self._record.body

    def rules(self) -> tuple[Rule, ...]:
        return wire.policy(self.body()).rules

    def verdicts(self, *ids: int) -> list[set[tuple[str, str]]]:
        """Return, for each tunnel ID, the place and action of all rules that match it."""
        rules = self.rules()
        return [
            {
                (rule.place, rule.action.value)
                for rule in rules
                if rule.action and any(number & each.mask == each.value for each in rule.identities)
            }
            for number in ids
        ]


def selects(peer: Manifest, home: str, identity: Identity) -> bool:
    _, namespace_labels, pod_labels = identity
    if "namespaces" in peer:
        keys = peer["namespaces"].get("sameLabels") or [NAMESPACE_NAME]
        in_namespace = all(namespace_labels.get(key) == HOME[key] for key in keys)
    elif "namespaceSelector" in peer:
        in_namespace = meanings.matches(peer["namespaceSelector"], namespace_labels)
    else:
        in_namespace = home in ("", namespace_labels[NAMESPACE_NAME])
    return in_namespace and meanings.matches(peer["podSelector"], pod_labels)


def oracle(rules: list[Manifest], home: str, identities: list[Identity], number: int) -> set[tuple[str, str]]:
    owners = [each for each in identities if each[0] == number]
    found = set()
    for index, rule in enumerate(rules):
        for peer in rule["from"]:
            if number == 0 or "scope" not in peer:
                continue
            if len(owners) == 1 and selects(peer, home, owners[0]):
                found.add((f"ingress[{index}]", rule["action"]))
            elif len(owners) != 1 and rule["action"] != "Allow":
                found.add((f"ingress[{index}]", "Drop"))
    return found


_peers = st.builds(
    lambda selector, where, scope: {"podSelector": selector, **where, **scope},
    strategies.selectors,
    st.sampled_from([{}, {"namespaces": {"match": "Self"}}, {"namespaces": {"sameLabels": ["tier"]}}])
    | st.fixed_dictionaries({"namespaceSelector": strategies.selectors}),
    st.sampled_from([SCOPE, SCOPE, {}]),
)
_rules = st.fixed_dictionaries(
    {
        "action": st.sampled_from(["Drop", "Allow", "Reject", "Pass"]),
        "from": st.lists(_peers, min_size=1, max_size=3),
    }
)
_namespaces = st.builds(
    lambda name, more: {NAMESPACE_NAME: name, **more}, st.sampled_from("xy"), strategies.labels
)
_identities = st.tuples(st.integers(1, 8), _namespaces, strategies.labels)
_batches = st.lists(st.tuples(st.sampled_from("abcde"), _identities | st.none()), max_size=4)


@settings(max_examples=100, deadline=None)
@given(
    st.lists(_rules, min_size=1, max_size=3),
    st.sampled_from(["", "x"]),
    st.lists(_batches, min_size=2, max_size=4),
)
def test_agents_match_what_the_oracle_selects_after_any_history(
    rules: list[Manifest], home: str, history: list[list[tuple[str, Identity | None]]]
) -> None:
    def spec(identity: Identity | None) -> IdentitySpec | None:
        return identity and IdentitySpec(normalized_label(*identity[1:]), identity[0])

    computed, fresh = Computed(*rules, home=home), Computed(*rules, home=home)
    state: dict[str, Identity | None] = {}
    ids = (*range(10), UNKNOWN_ID - 1, UNKNOWN_ID)
    for batch in history:
        for name, identity in batch:
            state[name] = identity
            computed.set_identity(name, spec(identity))
        present = list(filter(None, state.values()))
        assert computed.verdicts(*ids) == [oracle(rules, home, present, number) for number in ids]
    for name in sorted(state):
        fresh.set_identity(name, spec(state[name]))
    assert computed.body() == fresh.body()


@pytest.mark.parametrize("pod_part", ["", "<none>"])
def test_a_pod_without_labels_has_an_identity(pod_part: str) -> None:
    computed = Computed(drop(pods(app="a") | SCOPE), drop(pods() | SCOPE, action="Allow"))
    computed.set_identity("a", IdentitySpec(f"ns:{NAMESPACE_NAME}=x&pod:{pod_part}", 1))
    assert computed.verdicts(1) == [{("ingress[1]", "Allow")}]


@pytest.mark.parametrize("label, number", [("nonsense", 1), ("ns:&pod:", 0), ("ns:&pod:", UNKNOWN_ID)])
def test_an_invalid_identity_is_unknown(label: str, number: int) -> None:
    computed = Computed(drop(pods() | SCOPE, action="Pass"))
    computed.set_identity("a", IdentitySpec(label, number))
    assert computed.verdicts(0, 1, UNKNOWN_ID) == [set(), {("ingress[0]", "Drop")}, {("ingress[0]", "Drop")}]


def test_a_layer_7_rule_drops_unknown_identities() -> None:
    computed = Computed(drop(pods() | SCOPE, action="Allow", l7Protocols=[{"http": {"path": "/"}}]))
    assert computed.verdicts(1) == [{("ingress[0]", "Drop")}]


def test_older_agents_keep_local_peers_and_drop_other_clusters_by_address() -> None:
    computed = Computed(drop(pods() | SCOPE, action="Reject"))
    computed.set_identity("a", IdentitySpec("ns:&pod:", 7))
    computed.body()
    computed.graph.cluster_set.set_cluster("east", PeerCluster("east", (IPv4Network("10.11.0.0/16"),)))
    document = json.loads(to_json("NetworkPolicy", computed.body()))
    local, selected, unknown = ((rule["action"], rule["from"]) for rule in document["rules"])
    assert (local[0], list(local[1])) == ("Reject", ["addressGroups"])
    assert selected == ("Reject", {"labelIdentities": [7]})
    block = meanings.block_document({"cidr": "10.11.0.0/16"})
    assert unknown == ("Drop", {"ipBlocks": [block], "unknownLabelIdentities": True})
    assert document["knownLabelIdentities"] == [7, 7]
    assert not computed.rules()[2].networks.ipv4, "current agents ignore those addresses"


@pytest.mark.parametrize(
    "path, more, sources",
    [
        ("direct", {}, ["10.11.0.0/16"]),
        ("translated", {}, ["192.0.2.1/32"]),
        ("translated", {"wireGuard": {"publicKey": "key"}}, ["10.97.0.0/32"]),
        ("translated", {"serviceCIDR": "nonsense"}, []),
        ("refused", {}, []),
    ],
)
def test_the_source_addresses_of_another_cluster(path: str, more: Manifest, sources: list[str]) -> None:
    annotations = {
        "multicluster.antrea.io/path": path,
        "multicluster.antrea.io/cluster-details": '{"podCIDRs":["10.11.0.0/16"]}',
    }
    spec = {"serviceCIDR": "10.97.0.0/16", "gatewayInfos": [{"gatewayIP": "192.0.2.1"}], **more}
    document = json.dumps({"metadata": {"annotations": annotations}, "spec": spec})
    peer = CLUSTER_INFO_IMPORTS.object(document.encode()).peer()
    assert [str(each) for each in (peer.sources if peer else ())] == sources


def test_10000_identities_need_little_memory_and_few_flows() -> None:
    computed = Computed(drop(pods() | SCOPE))
    computed.set_identity("1", IdentitySpec("ns:&pod:", 1))
    before = [rule.id for rule in computed.rules()]
    tracemalloc.start()
    try:
        for number in range(1, 10_001):
            labels = {"app": f"app-{number % 500}", "tier": "web", "pod-template-hash": f"{number:010x}"}
            label = normalized_label({NAMESPACE_NAME: f"team-{number % 100}"}, labels)
            computed.set_identity(str(number), IdentitySpec(label, number))
        computed.body()
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used < 30 << 20  # 7 MB, unless Python's table of interned strings grows meanwhile
    assert sum(len(rule.identities) for rule in computed.rules()) < 50
    assert [rule.id for rule in computed.rules()] == before, "the rules keep their conjunction IDs"
