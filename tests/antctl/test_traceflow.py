"""``antctl traceflow`` asks for what upstream's asked for, and prints with -o what upstream's printed."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from antctl import main
from antctl.errors import CommandError
from antctl.traceflow import request
from antctl.traceflow.drawing import drawn
from client.resources import TRACEFLOWS
from lab import pods
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

MODULE = pytest.mark.asyncio(loop_scope="module")
Case = dict[str, Any]
DATA = Path(__file__).parents[1] / "data" / "antctl" / "traceflows.json"
CASES: dict[str, Case] = {case["name"]: case for case in json.loads(DATA.read_text())["cases"]}
# Who refuses this is the controller, whom nobody asks here: tests/kubernetes/test_versions.py does.
ADMISSION = "tf-source-pod-unknown"
WAITING = [name for name in CASES if name.startswith("tf-wait-")]
AT_ONCE = [name for name in CASES if name not in (ADMISSION, *WAITING)]
# These fail with their own messages. Upstream exits with 0 for the first three.
MISTAKES = {
    "tf-nothing": "Please provide source: antctl traceflow SRC DST:PORT",
    "tf-no-dest": "Please provide destination: antctl traceflow SRC DST:PORT",
    "tf-timeout-too-long": "Timeout cannot be longer than 12 hours",
    "tf-extra-argument": "name the connection either as SRC DST:PORT or with -S and -D",
}
RANDOM = re.compile(r"-[a-z0-9]{8}(?=\W)")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    """The lab's API with the recorded Pods, and no controller."""
    started = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await started.start_api()
        await started.bootstrap()
        await started.create(pods.namespace("shop"), pods.pod("shop/front-1"), pods.pod("shop/api-1"))
        service = {"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "shop", "name": "api-1"}}
        await started.create(service | {"spec": {"ports": [{"name": "http", "port": 8080}]}})
        yield started
    finally:
        await started.end()


async def run(plane: ControlPlane, words: list[str], monkeypatch: pytest.MonkeyPatch) -> int:
    monkeypatch.delenv("POD_NAME", raising=False)
    monkeypatch.setenv("KUBECONFIG", str(plane.directory / "api" / "kubeconfig"))
    return await asyncio.to_thread(main.run, words)


async def there(plane: ControlPlane) -> list[Case]:
    return list((await plane.json(TRACEFLOWS.path()))["items"])


@MODULE
@pytest.mark.parametrize("name", AT_ONCE)
@pytest.mark.daemons
async def test_what_it_makes(
    name: str, plane: ControlPlane, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    case = CASES[name]
    code = await run(plane, case["argv"], monkeypatch)
    printed = capsys.readouterr()
    expected = (case["exitCode"], case["stdout"], case["stderr"])
    if name in MISTAKES:
        expected = (1, "", f"Error: {MISTAKES[name]}\n")
    assert (code, printed.out, printed.err) == expected
    made = await there(plane)
    for item in made:
        await plane.kube.delete(TRACEFLOWS.path(item["metadata"]["name"]))
    found = [(item["metadata"]["name"], item["spec"]) for item in made]
    assert found == [(item["metadata"]["name"], item["spec"]) for item in case["createdObjects"]]


@MODULE
@pytest.mark.parametrize("name", WAITING)
@pytest.mark.daemons
async def test_what_it_prints_at_the_end(
    name: str, plane: ControlPlane, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    case = CASES[name]
    if name == "tf-wait-failed":  # upstream exits with 0
        error = f"Error: the Traceflow failed: {case['statusWritten']['reason']}\n"
        case = case | {"exitCode": 1, "stderr": error}
    running = asyncio.create_task(run(plane, case["argv"], monkeypatch))
    (made,) = await eventually(lambda: there(plane), "it is made", ignoring=API_ERRORS)
    path = TRACEFLOWS.path(made["metadata"]["name"], subresource="status")
    await plane.kube.patch(path, {"status": case.get("statusWritten", {"phase": "Running"})})
    assert await running == case["exitCode"]
    printed = capsys.readouterr()
    out, added = re.subn(r',?\n *"?dropReason"?: "?PolicyDrop"?', "", printed.out)  # upstream has no such key
    assert added == ("Dropped" in case["stdout"])
    assert RANDOM.sub("", out) == RANDOM.sub("", case["stdout"])
    assert printed.err == case["stderr"]
    assert await there(plane) == [], "it is deleted"


@MODULE
@pytest.mark.daemons
async def test_an_unknown_form_is_refused_before_anything_is_made(
    plane: ControlPlane, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    words = "antctl traceflow -S shop/front-1 -D shop/api-1 -o table --nowait"
    assert await run(plane, words.split(), monkeypatch) == 1
    assert capsys.readouterr().err.endswith("output types should be yaml or json\n")
    assert await there(plane) == []


@pytest.mark.parametrize(
    ("flow", "complaint"),
    [
        (
            "port=80",
            "port=80 is not valid in flow: it takes ip, ipv6, icmp, tcp, udp, and with",
        ),
        ("http", "http is not valid in flow"),
        ("tcp=80", "tcp=80 is not valid in flow"),
        ("tcp_dst", "tcp_dst is not valid in flow"),
        ("udp,tcp_dst=80", "a packet is of one protocol, not of tcp and udp"),
    ],
)
def test_a_flow_that_means_nothing_is_refused(flow: str, complaint: str) -> None:
    flags = {"source": "shop/front-1", "destination": "10.0.0.1", "flow": flow}
    with pytest.raises(CommandError, match=re.escape(complaint)):
        request.spec(flags, lambda *_: True)


def test_the_drawing_shows_every_step() -> None:
    """Of the recorded result, which is of no possible packet."""
    spec = {"source": {"namespace": "shop", "pod": "front-1"}, "destination": {"ip": "10.0.0.3"}}
    status = CASES["tf-wait-succeeded-yaml"]["statusWritten"]
    assert (
        drawn({"spec": spec, "status": status})
        == """\
shop/front-1 → 10.0.0.3
captured: TCP 10.0.0.1 → 10.0.0.2, port 1 → 80, 60 bytes

  node-1  ● sent by shop/front-1
          ✗ dropped by rule no-lab of AntreaClusterNetworkPolicy:acnp-drop-lab
            drop reason: PolicyDrop
          ▼ delivered to shop/api-1
  node-2  │ comes in

Succeeded
"""
    )
    assert drawn({"spec": {"source": {}, "destination": spec["source"]}, "status": {}}) == (
        "any → shop/front-1\n\nPending\n"
    )


@pytest.mark.parametrize(
    ("step", "line"),
    [
        ({"component": "LB", "action": "Forwarded", "pod": "x/b"}, "│ the Service's endpoint is x/b"),
        ({"component": "LB", "action": "Forwarded"}, "│ to kube-proxy, which finds an endpoint"),
        ({"component": "LB", "action": "Rejected"},
         "✗ rejected: the Service has no endpoint for it\ndrop reason: NoEndpoint"),
        (
            {"component": "NetworkPolicy", "componentInfo": "EgressDefaultRule", "action": "Dropped",
             "networkPolicy": "K8sNetworkPolicy:x/p"},
            "✗ dropped: no egress rule allows it, and K8sNetworkPolicy:x/p isolates the Pod\n"
            "drop reason: PolicyIsolation",
        ),
        (
            {"component": "NetworkPolicy", "componentInfo": "IngressRule", "action": "Forwarded",
             "networkPolicy": "K8sNetworkPolicy:x/p", "networkPolicyRule": "ingress[0]"},
            "│ allowed by rule ingress[0] of K8sNetworkPolicy:x/p",
        ),
        ({"component": "NetworkPolicy", "action": "Denied"}, "│ denied by a policy that has gone meanwhile"),
        ({"component": "Forwarding", "action": "Delivered"}, "▼ delivered to the Node itself"),
        ({"component": "Forwarding", "action": "Forwarded"}, "│ on to the host's routes"),
        ({"component": "Egress", "action": "Dropped", "egress": "out"},
         "✗ dropped: Egress out has no working address\ndrop reason: StrictEgress"),
        ({"component": "Forwarding", "componentInfo": "TTLExpired", "action": "Dropped"},
         "✗ dropped: The packet's TTL or hop limit has run out.\ndrop reason: TTLExpired"),
        ({"component": "Routing", "action": "Lost"}, "│ Routing: Lost"),
    ],
)  # fmt: skip
def test_a_step_is_drawn(step: dict[str, str], line: str) -> None:
    received = {"component": "Forwarding", "action": "Received"}
    status = {"phase": "Running", "results": [{"node": "n", "observations": [received, step]}]}
    lines = f"     {line}".replace("\n", "\n       ").splitlines()
    assert drawn({"status": status}).splitlines()[3:] == [*lines, "", "Running"]


POD, SERVICE = ({"namespace": "shop", kind: "api-1"} for kind in ("pod", "service"))


@MODULE
@pytest.mark.parametrize(
    ("words", "destination", "transport"),
    [
        ("front-1 api-1:80", POD, {"tcp": {"dstPort": 80}}),
        ("-S front-1 -D api-1", POD, {}),
        ("-S pod/shop/front-1 -D api-1:53/udp", POD, {"udp": {"dstPort": 53}}),
        ("pod/front-1 svc/api-1:http -f tcp_src=7", SERVICE, {"tcp": {"srcPort": 7, "dstPort": 8080}}),
        ("-n other shop/front-1 api-1.shop.svc:8080", SERVICE, {"tcp": {"dstPort": 8080}}),
        ("front-1 [2001:db8::1]:53/udp", {"ip": "2001:db8::1"}, {"udp": {"dstPort": 53}}),
    ],
)
@pytest.mark.daemons
async def test_the_syntax_of_explain_works_in_the_namespace_of_the_context(
    words: str, destination: Case, transport: Case, plane: ControlPlane, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = yaml.safe_load((plane.directory / "api" / "kubeconfig").read_text())
    config["contexts"][0]["context"]["namespace"] = "shop"
    path = plane.directory / "api" / "shop.kubeconfig"
    path.write_text(json.dumps(config))
    assert await run(plane, f"antctl traceflow --nowait -k {path} {words}".split(), monkeypatch) == 0
    (made,) = await there(plane)
    await plane.kube.delete(TRACEFLOWS.path(made["metadata"]["name"]))
    spec = made["spec"]
    assert (spec["source"], spec["destination"]) == ({"namespace": "shop", "pod": "front-1"}, destination)
    assert ("ipv6Header" in spec["packet"]) == ("ip" in destination)
    assert spec["packet"]["transportHeader"] == transport


@MODULE
@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("front-1 example.org:80", "example.org is a domain name: use one of its IP addresses"),
        ("svc/api-1 front-1:80", "the source shop/api-1 is a Service"),
        ("front-1 api-1:80 -f tcp_dst=81", "the destination port is given twice"),
        ("front-1 svc/api-1:grpc", "Service shop/api-1 has no port named grpc"),
        ("front-1 api-1:80 -D api-1", "either as SRC DST:PORT or with -S and -D"),
    ],
)
@pytest.mark.daemons
async def test_an_invalid_connection_is_rejected(
    words: str,
    error: str,
    plane: ControlPlane,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert await run(plane, f"antctl traceflow -n shop {words}".split(), monkeypatch) == 1
    assert error in capsys.readouterr().err
