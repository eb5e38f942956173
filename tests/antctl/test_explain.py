"""`antctl explain`: who is meant by the words of a user, and what is printed of the answer."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from antctl import main
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.connections.destination import Destination, parse
from antctl.connections.ends import Finder
from antctl.errors import CommandError
from antctl.explain.flows import Flows, counting
from tests.antctl.server import Answer, FixedServer, write_kubeconfig

WEB_PORTS = [{"name": "http", "containerPort": 8080}]
OBJECTS: dict[str, Any] = {
    "/api/v1/namespaces/shop/pods/web-1": {
        "metadata": {"namespace": "shop", "name": "web-1"},
        "spec": {"nodeName": "node-1", "containers": [{"ports": WEB_PORTS}]},
    },
    "/api/v1/namespaces/default/pods/monitor": {
        "metadata": {"namespace": "default", "name": "monitor"},
        "spec": {"nodeName": "node-2", "hostNetwork": True},
    },
    "/apis/apps/v1/namespaces/shop/deployments/web": {
        "metadata": {"namespace": "shop", "name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}},
    },
    "/api/v1/namespaces/shop/pods": {
        "items": [
            {
                "metadata": {"namespace": "shop", "name": name},
                "spec": {"containers": [{"ports": WEB_PORTS}]},
                "status": {"phase": phase, "podIP": "10.0.0.1"},
            }
            for name, phase in (("web-0", "Failed"), ("web-2", "Running"), ("web-1", "Running"))
        ]
    },
    "/api/v1/namespaces/shop/services/front": {
        "metadata": {"namespace": "shop", "name": "front"},
        "spec": {
            "clusterIP": "10.96.0.7",
            "ports": [{"name": "www", "port": 80}, {"name": "tls", "port": 443}],
        },
    },
    "/api/v1/namespaces/shop/services/away": {
        "metadata": {"namespace": "shop", "name": "away"},
        "spec": {"type": "ExternalName", "externalName": "api.example.com"},
    },
    "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices": {
        "items": [
            {
                "ports": [{"name": "www", "port": 8080}],
                "endpoints": [
                    {"addresses": ["10.0.0.9"], "conditions": {"ready": False}},
                    {
                        "addresses": ["10.0.0.1"],
                        "targetRef": {"kind": "Pod", "namespace": "shop", "name": "web-1"},
                    },
                ],
            }
        ]
    },
    "/api/v1/nodes/node-1": {"metadata": {"name": "node-1"}},
}
OBJECTS["/api/v1/services"] = {"items": [OBJECTS["/api/v1/namespaces/shop/services/front"]]}
WEB = {"pod": {"namespace": "shop", "name": "web-1"}}
REVIEWS = "/apis/reachability.antrea.io/v1alpha1/connectionreviews"


@pytest.fixture
def kubeconfig(tmp_path: Path) -> Iterator[Path]:
    def respond(path: str, query: dict[str, str]) -> Answer | None:
        return (200, json.dumps(OBJECTS[path]).encode()) if path in OBJECTS else None

    server = FixedServer(respond)
    yield write_kubeconfig(tmp_path / "config", server.url)
    server.close()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("web:80", Destination("web", 80, "TCP")),
        ("shop/web:dns/udp", Destination("shop/web", "dns", "UDP")),
        ("shop/web", Destination("shop/web", None, "TCP")),
        ("service/shop/web:80", Destination("service/shop/web", 80, "TCP")),
        ("shop/udp", Destination("shop/udp", None, "TCP")),  # a Pod of this name
        ("node-1/icmp", Destination("node-1", None, "ICMP")),
        ("10.0.0.1:80", Destination("10.0.0.1", 80, "TCP")),
        ("fd00::1", Destination("fd00::1", None, "TCP")),
        ("[fd00::1]:53/udp", Destination("fd00::1", 53, "UDP")),
    ],
)
def test_destinations(text: str, expected: Destination) -> None:
    assert parse(text) == expected


@pytest.mark.parametrize("text", ["web:0", "web:70000", "web:", "web:a b", "[fd00::1]x"])
def test_destinations_that_are_refused(text: str) -> None:
    with pytest.raises(CommandError):
        parse(text)


@pytest.mark.parametrize(
    ("word", "port", "expected"),
    [
        ("shop/web-1", "http", (WEB, 8080, None)),
        ("pod/shop/web-1", 81, (WEB, 81, None)),
        ("monitor", 80, ({"node": "node-2"}, 80, None)),
        ("shop/web", "http", (WEB, 8080, None)),
        ("shop/front", 80, (WEB, 8080, {"namespace": "shop", "name": "front"})),
        ("front.shop.svc.cluster.local", "www", (WEB, 8080, {"namespace": "shop", "name": "front"})),
        ("10.96.0.7", 80, (WEB, 8080, {"namespace": "shop", "name": "front"})),
        ("service/shop/away", 443, ({"fqdn": "api.example.com"}, 443, None)),
        ("node-1", 22, ({"node": "node-1"}, 22, None)),
        ("192.0.2.1", 443, ({"ip": "192.0.2.1"}, 443, None)),
        ("example.com", 443, ({"fqdn": "example.com"}, 443, None)),
    ],
)
def test_who_is_meant(kubeconfig: Path, word: str, port: int | str, expected: tuple[Any, ...]) -> None:
    end = Finder(Session(Mode("controller", False), str(kubeconfig))).find(word, port)
    assert (end.review, end.port, end.service) == expected


@pytest.mark.parametrize(
    ("word", "port", "message"),
    [
        ("nobody", 80, "there is no Pod, Deployment, Service or Node default/nobody"),
        ("svc/shop/nobody", 80, "there is no Service shop/nobody"),
        ("shop/web-1", "https", "Pod shop/web-1 has no TCP port named https"),
        ("shop/front", 81, "Service shop/front has no port 81 for TCP: its ports are 80/tcp, 443/tcp"),
        ("shop/front", None, "Service shop/front has no single port for TCP"),
        ("shop/front", 443, "Service shop/front has no endpoint that is ready"),
        ("node/vm-1", 80, "there is no Node vm-1: say node/NAME, or externalnode/NAMESPACE/NAME"),
        ("a/b/c/d", 80, "'a/b/c/d' is not understood"),
    ],
)
def test_who_is_not_there(kubeconfig: Path, word: str, port: int | str | None, message: str) -> None:
    with pytest.raises(CommandError) as error:
        Finder(Session(Mode("controller", False), str(kubeconfig))).find(word, port)
    assert str(error.value).startswith(message)


def test_text_of_the_cluster_stays_text(kubeconfig: Path, capsys: pytest.CaptureFixture[str]) -> None:
    rule = {
        "policy": {"type": "K8sNetworkPolicy", "namespace": "a", "name": "p"},
        "rule": "\x1b[2J",
        "answer": "Fits",
    }
    side = {"verdict": "Allowed", "reason": "because\r\x07", "rules": [rule]}
    OBJECTS[REVIEWS] = {"status": {"verdict": "Allowed", "egress": side, "ingress": side}}
    assert main.run(["antctl", "explain", "shop/web-1", "192.0.2.1:80", "-k", str(kubeconfig)]) == 0
    printed = capsys.readouterr().out
    assert r"\x1b[2J" in printed
    assert not {"\x1b", "\r", "\x07"} & set(printed)


@pytest.mark.parametrize(("target", "differs"), [(8080, False), ("http", False), (80, True), ("web", True)])
def test_a_target_port_that_the_pods_do_not_declare_is_reported(
    kubeconfig: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    target: int | str,
    differs: bool,
) -> None:
    spec = {"selector": {"app": "web"}, "ports": [{"name": "www", "port": 80, "targetPort": target}]}
    service = {"metadata": {"namespace": "shop", "name": "back"}, "spec": spec}
    side = {"verdict": "Allowed", "reason": "no policy applies"}
    monkeypatch.setitem(OBJECTS, "/api/v1/namespaces/shop/services/back", service)
    monkeypatch.setitem(OBJECTS, REVIEWS, {"status": {"verdict": "Allowed", "egress": side, "ingress": side}})
    assert main.run(["antctl", "explain", "shop/web-1", "svc/shop/back:80", "-k", str(kubeconfig)]) == 0
    printed = " ".join(capsys.readouterr().out.split())
    warning = f"warning: Service shop/back has the targetPort {target}/TCP, but Pod shop/web-1 declares only"
    assert (f"{warning} 8080/TCP (http)." in printed) == ("targetPort" in printed) == differs


def test_packets_are_those_of_all_flows() -> None:
    assert Flows(["table=A, n_packets=3, n_bytes=9", "table=B, n_packets=4, n_bytes=1"]).packets == 7


def test_the_first_packet_of_an_allowed_connection_counts_once() -> None:
    lines = [
        "cookie=0x1, table=IngressRule, n_packets=2, conj_id=3 actions=ct(commit,table=IngressMetric,zone=1)",
        "cookie=0x1, table=IngressMetric, n_packets=2, ct_state=+new actions=goto_table:ConntrackCommit",
        "cookie=0x1, table=IngressMetric, n_packets=13, ct_state=-new actions=goto_table:ConntrackCommit",
    ]
    assert counting(lines).packets == 15
