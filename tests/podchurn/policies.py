"""The policies of the churn test, and the oracle's verdicts for them.

A Pod has a role and a colour. Each colour has its own policies and groups, but the role decides verdicts.
"""

from __future__ import annotations

from functools import cache
from itertools import product

from tests.computation.oracle import Oracle

NAMESPACE = "churn"
SERVER, CLIENT, JOB, STRANGER = "server", "client", "job", "stranger"
COLOURS = BLUE, GREEN = "blue", "green"
PUBLIC, PRIVATE = PORTS = 5140, 5150  # UDP: the first is closed only to jobs, the second open only to clients


def _selects(role, colour=None):
    return {"podSelector": {"matchLabels": {"role": role, **({"colour": colour} if colour else {})}}}


def _on(port):
    return {"ports": [{"protocol": "UDP", "port": port}]}


def _policies(colour):
    clients, jobs = [_selects(CLIENT, each) for each in COLOURS], [_selects(JOB, colour)]
    yield {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"namespace": NAMESPACE, "name": f"{colour}-servers"},
        "spec": {
            **_selects(SERVER, colour),
            "policyTypes": ["Ingress", "Egress"],
            "ingress": [_on(PUBLIC), {"from": clients, **_on(PRIVATE)}],
            "egress": [_on(PUBLIC), {"to": clients, **_on(PRIVATE)}],
        },
    }
    yield {
        "apiVersion": "crd.antrea.io/v1beta1",
        "kind": "ClusterNetworkPolicy",
        "metadata": {"name": f"{colour}-jobs"},
        "spec": {
            "priority": 1,
            "appliedTo": [_selects(SERVER)],
            "ingress": [{"action": "Drop", "from": jobs, **_on(PUBLIC)}],
            "egress": [{"action": "Drop", "to": jobs, **_on(PUBLIC)}],
        },
    }


MANIFESTS = [
    {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}},
    *_policies(BLUE),
    *_policies(GREEN),
]


def pod(name, node, role, colour=BLUE):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"namespace": NAMESPACE, "name": name, "labels": {"role": role, "colour": colour}},
        "spec": {"nodeName": node, "containers": [{"name": "main", "image": "idle"}]},
    }


@cache
def is_allowed(source, destination, port):
    """Return the oracle's verdict for two roles, which is the same for all colours."""
    stored = [each | {"metadata": each["metadata"] | {"uid": each["metadata"]["name"]}} for each in MANIFESTS]
    verdicts = set()
    for colours in product(COLOURS, repeat=2):
        ends = [
            pod(name, name, role, colour) | {"status": {"podIPs": [{"ip": ip}]}}
            for name, ip, role, colour in zip(
                "ab", ("192.0.2.1", "192.0.2.2"), (source, destination), colours, strict=True
            )
        ]
        verdicts.add(Oracle([*stored, *ends]).allowed((NAMESPACE, "a"), (NAMESPACE, "b"), "UDP", port))
    (verdict,) = verdicts
    return verdict
