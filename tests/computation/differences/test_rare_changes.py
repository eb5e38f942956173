"""Changes that random seeds seldom produce, checked by the same oracle."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from tests.computation.differences import reports
from tests.computation.differences.checking import Check

CLUSTER = """
- {apiVersion: v1, kind: Namespace, metadata: {name: x, labels: {}}}
- apiVersion: v1
  kind: Pod
  metadata: {name: a, namespace: x, labels: {pod: a}}
  spec:
    containers:
      - name: main
        ports:
          - {protocol: TCP, containerPort: 80, name: serve}
          - {protocol: TCP, containerPort: 81, name: admin}
- apiVersion: crd.antrea.io/v1beta1
  kind: Group
  metadata: {name: clients, namespace: x, uid: clients}
  spec:
    podSelector: {matchLabels: {pod: d}, matchExpressions: [{key: role, operator: NotIn, values: [guest]}]}
- apiVersion: crd.antrea.io/v1beta1
  kind: NetworkPolicy
  metadata: {name: server, namespace: x, uid: server}
  spec:
    priority: 1
    appliedTo: [{podSelector: {matchLabels: {pod: a}}}]
    ingress:
      - {action: Allow, from: [{group: clients}], ports: [{protocol: TCP, port: serve}]}
      - {action: Drop, from: []}
"""
EDITS = {
    "a port name moves": {"80, name: serve": "81, name: serve", "81, name: admin": "80, name: admin"},
    "only IPv6 opens": {"from: []": "from: [{ipBlock: {cidr: 0.0.0.0/0}}]"},
    "a group loses some unknown Pods": {"[guest]": "[guest, host]"},
}


@pytest.mark.parametrize("name", EDITS)
def test_report_equals_brute_force_difference(tmp_path: Path, name: str) -> None:
    edited = CLUSTER
    for old, new in EDITS[name].items():
        edited = edited.replace(old, new)
    before, after = yaml.safe_load(CLUSTER), yaml.safe_load(edited)
    changes = reports.compare(tmp_path, before, after)
    assert changes
    assert not list(Check(before, after, changes, seed=0).discrepancies())
