"""Random Kubernetes objects, small enough that they meet: few names, few labels, every feature."""

from __future__ import annotations

from functools import cache
from typing import Any

from hypothesis import strategies as st

Manifest = dict[str, Any]

NAMESPACES = ("x", "y", "z")
PODS = ("a", "b", "c", "d")
POLICIES = ("p", "q", "r")
NODES = ("node-1", "node-2", "node-3")

names = st.sampled_from
labels = st.dictionaries(st.sampled_from(["app", "tier"]), st.sampled_from(["web", "db", ""]), max_size=2)

expressions = st.one_of(
    st.builds(
        lambda key, operator, values: {"key": key, "operator": operator, "values": values},
        st.sampled_from(["app", "tier"]),
        st.sampled_from(["In", "NotIn"]),
        st.lists(st.sampled_from(["web", "db", "other"]), min_size=1, max_size=2),
    ),
    st.builds(
        lambda key, operator: {"key": key, "operator": operator},
        st.sampled_from(["app", "tier"]),
        st.sampled_from(["Exists", "DoesNotExist"]),
    ),
)
selectors = st.one_of(
    st.just({}),
    labels.map(lambda match: {"matchLabels": match}),
    st.lists(expressions, min_size=1, max_size=2).map(lambda found: {"matchExpressions": found}),
)

cidrs = st.sampled_from(["10.0.0.0/24", "10.0.0.0/8", "0.0.0.0/0", "fd00::/8", "10.0.0.2/31", "nonsense"])
blocks = st.one_of(
    cidrs.map(lambda cidr: {"ipBlock": {"cidr": cidr}}),
    st.sampled_from(["10.0.0.2/32", "10.0.0.0/30"]).map(
        lambda cidr: {"ipBlock": {"cidr": "10.0.0.0/16", "except": [cidr]}}
    ),
)
peers = st.one_of(
    blocks,
    st.builds(
        lambda pods, namespaces: {
            key: value
            for key, value in (("podSelector", pods), ("namespaceSelector", namespaces))
            if value is not None
        },
        st.none() | selectors,
        st.none() | selectors,
    ).filter(bool),
)
ports = st.one_of(
    st.builds(
        lambda protocol, port: {"protocol": protocol, "port": port},
        st.sampled_from(["TCP", "UDP", "SCTP"]),
        st.sampled_from([80, 81, "http"]),
    ),
    st.just({}),
    st.just({"port": 80, "endPort": 90}),
)


@cache
def _rules(peers_name: str) -> st.SearchStrategy[list[Manifest]]:
    return st.lists(
        st.builds(
            lambda peers, ports: {
                key: value for key, value in ((peers_name, peers), ("ports", ports)) if value
            },
            st.lists(peers, max_size=2),
            st.lists(ports, max_size=2),
        ),
        max_size=2,
    )


@st.composite
def network_policies(draw: st.DrawFn) -> Manifest:
    return {
        "kind": "NetworkPolicy",
        "metadata": {
            "namespace": draw(names(NAMESPACES)),
            "name": draw(names(POLICIES)),
            "generation": draw(st.integers(1, 2)),
        },
        "spec": {
            "podSelector": draw(selectors),
            "policyTypes": draw(st.lists(st.sampled_from(["Ingress", "Egress"]), unique=True)),
            "ingress": draw(_rules("from")),
            "egress": draw(_rules("to")),
        },
    }


_initial = st.sampled_from([None, {"name": "setup"}, {"name": "sidecar", "restartPolicy": "Always"}])
_ips = st.sampled_from([["10.0.0.1"], ["10.0.0.2", "fd00::2"], ["10.0.1.1"], ["fd00::3"], []])


@st.composite
def pods(draw: st.DrawFn) -> Manifest:
    namespace, name = draw(names(NAMESPACES)), draw(names(PODS))
    ips = draw(_ips)
    port = draw(st.sampled_from([None, 80, 81]))
    ports = [] if port is None else [{"name": "http", "containerPort": port}]
    initial = draw(_initial)
    return {
        "kind": "Pod",
        "metadata": {"namespace": namespace, "name": name, "labels": draw(labels)},
        "spec": {
            "nodeName": draw(st.sampled_from(["", *NODES])),
            "hostNetwork": draw(st.sampled_from([False, False, False, True])),
            "serviceAccountName": draw(st.sampled_from(["", "default"])),
            "containers": [{"name": "c", "ports": ports if initial is None else []}],
            "initContainers": [] if initial is None else [{**initial, "ports": ports}],
        },
        "status": {
            "phase": draw(st.sampled_from(["Running", "Running", "Pending", "Succeeded", "Failed"])),
            "podIPs": [{"ip": ip} for ip in ips],
        },
    }


@st.composite
def namespaces(draw: st.DrawFn) -> Manifest:
    metadata: Manifest = {"name": draw(names(NAMESPACES)), "labels": draw(labels)}
    annotation = draw(st.sampled_from([None, "true", "false", "yes", "1"]))
    if annotation is not None:
        metadata["annotations"] = {"networkpolicy.antrea.io/enable-logging": annotation}
    return {"kind": "Namespace", "metadata": metadata}


# --- Antrea's own policies ---

TIERS = ("application", "emergency", "late")

GROUPS = ("g", "h", "i")

accounts = st.builds(
    lambda namespace: {"serviceAccount": {"name": "default", "namespace": namespace}}, names(NAMESPACES)
)
selecting = st.builds(
    lambda pods, namespaces: {
        key: value
        for key, value in (("podSelector", pods), ("namespaceSelector", namespaces))
        if value is not None
    },
    st.none() | selectors,
    st.none() | selectors,
).filter(bool)
named = names(GROUPS).map(lambda name: {"group": name})
entities_selected = selectors.map(lambda selector: {"externalEntitySelector": selector})
nodes_selected = selectors.map(lambda selector: {"nodeSelector": selector})
services_selected = names(NAMESPACES).map(lambda home: {"service": {"name": "web", "namespace": home}})
near = st.builds(
    lambda where, pods: {"namespaces": where} | ({} if pods is None else {"podSelector": pods}),
    st.sampled_from([{"match": "Self"}, {"sameLabels": ["tier"]}, {"sameLabels": ["tier", "app"]}]),
    st.none() | selectors,
)
details: st.SearchStrategy[Manifest] = st.sampled_from(
    [
        {},
        {"name": "named", "enableLogging": True, "logLabel": "label"},
        {"protocols": [{"icmp": {"icmpType": 8, "icmpCode": 0}}, {"igmp": {"groupAddress": "224.0.0.1"}}]},
        {"ports": [{"protocol": "UDP", "port": 53, "sourcePort": 1, "sourceEndPort": 9}]},
        {"ports": [{"protocol": "TCP", "port": "http"}]},
        {"l7Protocols": [{"http": {"host": "a.example", "method": "GET"}}]},
    ]
)


@st.composite
def antrea_policies(draw: st.DrawFn) -> Manifest:
    """A ClusterNetworkPolicy, or a NetworkPolicy of Antrea."""
    namespace = draw(st.sampled_from(["", "", *NAMESPACES]))
    if namespace:
        targets = st.lists(selecting | named | entities_selected, min_size=1, max_size=2)
        peers = blocks | selecting | named | entities_selected | nodes_selected
    else:
        others = accounts | named | nodes_selected
        targets = st.lists(selecting | others | services_selected, min_size=1, max_size=2)
        peers = blocks | selecting | others | near
    for_all = draw(st.none() | targets)

    def rules(side: str) -> list[Manifest]:
        made = []
        for _ in range(draw(st.integers(0, 2))):
            rule = {"action": draw(st.sampled_from(["Allow", "Drop", "Reject", "Pass"])), **draw(details)}
            found = draw(st.lists(peers, max_size=2))
            if found:
                rule[side] = found
            elif side == "to" and draw(st.booleans()):
                scope = draw(st.sampled_from([{}, {}, {"scope": "ClusterSet"}]))
                rule["toServices"] = [{"name": "web", "namespace": "x", **scope}]
            if for_all is None:
                rule["appliedTo"] = draw(targets)
            made.append(rule)
        return made

    spec = {"priority": draw(st.sampled_from([1, 1.5, 5])), "ingress": rules("from"), "egress": rules("to")}
    tier = draw(st.sampled_from(["", *TIERS]))
    metadata = {"name": draw(names(POLICIES)), "generation": draw(st.integers(1, 2))}
    return {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "NetworkPolicy" if namespace else "ClusterNetworkPolicy",
        "metadata": {**metadata, **({"namespace": namespace} if namespace else {})},
        "spec": {**spec, **({"appliedTo": for_all} if for_all else {}), **({"tier": tier} if tier else {})},
    }


_pods_anywhere = st.one_of(
    selectors.map(lambda found: {"namespaces": found}),
    st.builds(
        lambda places, pods: {"pods": {"namespaceSelector": places, "podSelector": pods}},
        selectors,
        selectors,
    ),
)
_destinations = st.one_of(
    _pods_anywhere,
    selectors.map(lambda found: {"nodes": found}),
    st.just({"networks": ["10.0.0.0/24", "fd00::/8"]}),
    st.just({"domainNames": ["*.example.com", "example.com."]}),
)
_protocols = st.sampled_from(
    [
        {"tcp": {"destinationPort": {"number": 80}}},
        {"udp": {}},
        {"sctp": {"destinationPort": {"range": {"start": 80, "end": 90}}}},
        {"destinationNamedPort": "http"},
    ]
)
_ports = st.sampled_from(
    [
        {"portNumber": {"protocol": "UDP", "port": 80}},
        {"portRange": {"protocol": "TCP", "start": 80, "end": 90}},
        {"namedPort": "http"},
    ]
)


@st.composite
def cluster_policies(draw: st.DrawFn) -> Manifest:
    """A policy of policy.networking.k8s.io, of any of its kinds."""
    kind = draw(st.sampled_from(["ClusterNetworkPolicy", "AdminNetworkPolicy", "BaselineAdminNetworkPolicy"]))
    new, baseline = kind == "ClusterNetworkPolicy", kind == "BaselineAdminNetworkPolicy"
    actions = ["Accept" if new else "Allow", "Deny", *([] if baseline else ["Pass"])]

    def rules(side: str, peers: st.SearchStrategy[Manifest]) -> list[Manifest]:
        entries, name = (_protocols, "protocols") if new else (_ports, "ports")
        return [
            {
                "action": draw(st.sampled_from(actions)),
                side: draw(st.lists(peers | st.just({}), min_size=1, max_size=2)),
                **draw(st.sampled_from([{}, {"name": "rule"}])),
                **draw(st.just({}) | st.lists(entries, min_size=1, max_size=2).map(lambda all: {name: all})),
            }
            for _ in range(draw(st.integers(0, 2)))
        ]

    spec: Manifest = {"subject": draw(_pods_anywhere)}
    spec |= {"ingress": rules("from", _pods_anywhere), "egress": rules("to", _destinations)}
    if not baseline:
        spec["priority"] = draw(st.sampled_from([0, 7]))
    if new:
        spec["tier"] = draw(st.sampled_from(["Admin", "Baseline"]))
    return {
        "apiVersion": f"policy.networking.k8s.io/{'v1alpha2' if new else 'v1alpha1'}",
        "kind": kind,
        "metadata": {"name": draw(names(POLICIES)), "generation": draw(st.integers(1, 2))},
        "spec": spec,
    }


def _antrea(kind: str, metadata: Manifest, spec: Manifest) -> Manifest:
    return {"apiVersion": "crd.antrea.io/v1beta1", "kind": kind, "metadata": metadata, "spec": spec}


EGRESSES = ("out", "away")

egresses = st.builds(
    lambda name, applied_to: _antrea("Egress", {"name": name}, {"appliedTo": applied_to}),
    names(EGRESSES),
    selecting | st.just({}),
)


tiers = st.builds(
    lambda name, priority: _antrea("Tier", {"name": name}, {"priority": priority}),
    names(TIERS),
    st.sampled_from([50, 100, 250]),
)


@st.composite
def groups(draw: st.DrawFn) -> Manifest:
    """A ClusterGroup, or a Group."""
    namespace = draw(st.sampled_from(["", *NAMESPACES]))
    spec = draw(
        st.one_of(
            selecting,
            selecting,
            entities_selected,
            st.lists(names(GROUPS), min_size=1, max_size=2).map(lambda children: {"childGroups": children}),
            st.just({"ipBlocks": [{"cidr": "10.0.0.0/24", "except": ["10.0.0.1/32"]}, {"cidr": "fd00::/8"}]}),
            names(NAMESPACES).map(lambda home: {"serviceReference": {"name": "web", "namespace": home}}),
            selecting if namespace else nodes_selected,
        )
    )
    metadata = {"name": draw(names(GROUPS)), **({"namespace": namespace} if namespace else {})}
    return _antrea("Group" if namespace else "ClusterGroup", metadata, spec)


@st.composite
def services(draw: st.DrawFn) -> Manifest:
    metadata = {"name": "web", "namespace": draw(names(NAMESPACES))}
    return {"kind": "Service", "metadata": metadata, "spec": {"selector": draw(st.none() | labels)}}


@st.composite
def entities(draw: st.DrawFn) -> Manifest:
    """Some with the name of a Pod."""
    namespace, owned = draw(names(NAMESPACES)), draw(st.booleans())
    metadata = {"name": draw(names(PODS)), "namespace": namespace, "labels": draw(labels)}
    if owned:
        metadata["ownerReferences"] = [{"kind": "ExternalNode"}]
    spec: Manifest = {
        "endpoints": [{"ip": ip} for ip in draw(st.sampled_from([["10.9.0.1"], ["fd00::9"], []]))]
    }
    if not owned:
        spec["externalNode"] = draw(st.sampled_from(["", *NODES]))
    if draw(st.booleans()):
        spec["ports"] = [{"protocol": "TCP", "port": draw(st.sampled_from([80, 81])), "name": ""}]
    return _antrea("ExternalEntity", metadata, spec)


@st.composite
def nodes(draw: st.DrawFn) -> Manifest:
    name = draw(names(NODES))
    return {
        "kind": "Node",
        "metadata": {"name": name, "labels": draw(labels)},
        "spec": {"podCIDRs": draw(st.sampled_from([[], ["10.7.0.0/24", "fd07::/64"]]))},
        "status": {"addresses": [{"type": "InternalIP", "address": f"192.0.2.{NODES.index(name) + 1}"}]},
    }


others = st.one_of(tiers, groups(), groups(), services(), entities(), nodes())
