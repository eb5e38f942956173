"""A State knows the file, line, annotations and workload of its objects."""

from __future__ import annotations

import io
import json
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from textwrap import indent
from typing import Any

import pytest

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.connections.resolving import Member, Resolver
from antctl.errors import CommandError
from antctl.repository.kinds import PODS, WORDS
from antctl.repository.state import State, load, of_files
from antctl.whatif.change import changed
from computation.querying import Source
from runtime.manifestfiles import parse
from tests.antctl.server import Answer, FixedServer, write_kubeconfig
from tests.support.whatif import deployment, manifest, pod

Read = Callable[[str], State]

POLICY = """\
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: db
  namespace: shop
spec:
  podSelector: {}
  ingress:
  - ports:
    - port: 80
  - from:
    - ipBlock: {cidr: 10.0.0.0/8}
    ports:
    - port: 81
    - port: 82
"""
DB = WORDS["netpol"], "shop", "db"


@pytest.fixture
def read(monkeypatch: pytest.MonkeyPatch) -> Read:
    def run(text: str) -> State:
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
        return of_files("-")

    return run


def test_objects_and_fields_have_locations(read: Read) -> None:
    state = read(POLICY + deployment("web", "", replicas=2))
    assert state.policy_key(Source("K8sNetworkPolicy", "shop", "db", "")) == DB
    assert state.policy_key(Source("AntreaNetworkPolicy", "shop", "db", "")) is None
    assert state.location(DB, ("spec", "ingress", 1)) == ("stdin", 11)
    assert state.location((PODS, "shop", "web-1")) == ("stdin", 17)


def test_an_item_of_a_list_has_its_own_location(read: Read) -> None:
    state = read("apiVersion: v1\nkind: List\nitems:\n-\n" + indent(POLICY, "  "))
    assert state.location(DB, ("spec", "ingress", 1)) == ("stdin", 15)


@pytest.mark.parametrize(
    ("right", "wrong", "line"),
    [
        ("kind: NetworkPolicy", "", 1),
        ("NetworkPolicy", "NetworkPolcy", 2),
        ("name: db", "name: DB", 4),
        ("namespace", "namespce", 5),
        ("{}", "{matchLabels: {a: 1}}", 7),
        ("from", "form", 11),
        ("/8", "/33", 12),
        ("81", "'81'", 14),
        ("81", "70000", 14),
        ("82", "[82]", 15),
        ("82\n", "82\n" + deployment("web", "", replicas=-1), 20),
    ],
)
def test_an_error_names_the_line_of_the_mistake(read: Read, right: str, wrong: str, line: int) -> None:
    with pytest.raises(CommandError, match=rf"^stdin:{line}\b"):
        read(POLICY.replace(right, wrong)).snapshot()


def test_input_needs_a_relevant_object_but_no_workload(read: Read) -> None:
    assert list(read(POLICY).objects) == [DB]
    with pytest.raises(CommandError, match="has no policy, Pod or workload"):
        read(manifest("v1", "ConfigMap", "a", ""))


def test_a_pod_has_the_annotations_of_its_workload_and_template(read: Read) -> None:
    text = deployment("web", "").replace("shop", "shop, annotations: {a: outer}")
    state = read(text.replace("{labels", "{annotations: {b: inner}, labels") + pod("bare", ""))
    assert state.annotations((PODS, "shop", "web")) == {"a": "outer", "b": "inner"}
    assert state.workload((PODS, "shop", "web")) == ("Deployment", "web")
    assert state.workload((PODS, "shop", "bare")) is None


def test_an_exported_workload_adds_no_pod_to_its_exported_ones(read: Read) -> None:
    exported = (deployment("web", "") + deployment("db", "")).replace("shop", "shop, resourceVersion: '1'")
    assert set(read(exported + pod("web-5d9c7-x7k2p", "app: web")).pods()) == {
        ("shop", "web-5d9c7-x7k2p"),
        ("shop", "db"),
    }


def test_an_external_node_overwrites_its_entity(read: Read) -> None:
    entity = manifest(
        "crd.antrea.io/v1alpha2", "ExternalEntity", "vm", "", "resourceVersion: '1', labels: {a: b}"
    )
    node = manifest(
        "crd.antrea.io/v1alpha1", "ExternalNode", "vm", "interfaces: [{ips: [192.0.2.1]}]", "labels: {c: d}"
    )
    applied = changed(read(entity), (), (), (), offline=True, documents=[("", *parse(node, ""))])
    for state in (applied, read(entity + node), read(node + entity)):
        assert [each.metadata.labels for each in state.objects.values()] == [{"c": "d"}]


def test_a_cluster_has_workloads_annotations_and_service_ports(tmp_path: Path) -> None:
    def item(name: str, owner: str = "", **more: Any) -> dict[str, Any]:
        reference = dict(zip(("apiVersion", "kind", "name"), owner.split(), strict=False), controller=True)
        return {"metadata": {"namespace": "shop", "name": name, "ownerReferences": [reference], **more}}

    labels = {"pod-template-hash": "5d9c7"}
    items = {
        "pods": [
            item("a", "apps/v1 ReplicaSet web-5d9c7", labels=labels),
            item("b", "batch/v1 Job report-1"),
        ],
        "deployments": [item("web", annotations={"a": "b"})],
        "jobs": [item("report-1", "batch/v1 CronJob report")],
        "services": [
            item("front") | {"spec": {"selector": labels, "ports": [{"port": 80, "targetPort": 81}]}}
        ],
    }

    def respond(path: str, query: dict[str, str]) -> Answer:
        resource = path.rpartition("/")[2]
        status = 403 if resource in ("cronjobs", "featuregates") else 200
        return status, json.dumps({"metadata": {}, "items": items.get(resource, [])}).encode()

    web, report = (PODS, "shop", "a"), (PODS, "shop", "b")
    with closing(FixedServer(respond)) as server:
        config = write_kubeconfig(tmp_path / "config", server.url)
        state = load(Session(Mode("controller", False), str(config)), ())
        assert state.location(web) is None
        assert (state.workload(web), state.annotations(web)) == (("Deployment", "web"), {"a": "b"})
        assert (state.workload(report), state.annotations(report)) == (("CronJob", "report"), {})
        assert "you may not list cronjobs" in state.notes[-1]
        assert Resolver(state).resolve("shop/front", 80).members == [Member(web, 81)]
