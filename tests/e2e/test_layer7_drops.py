"""The metric of dropped packets counts what Suricata rejects and drops."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from subprocess import CalledProcessError

import pytest

from apis.antrea.drops import DropReason
from lab.api.pki import ClusterKeys
from lab.apply import apply_all
from lab.handle import Lab
from tests.e2e.layer7lab import HTTPS, answered, connect, enforce, greeted, policy, serving, suricata_of
from tests.e2e.policysets import namespace_manifest, pod_manifest
from tests.support.drops import counted
from tests.support.lab import running_lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NODE, REQUESTS = "node-1", 50
ALLOWED = [{"http": {"path": "/public"}}, {"tls": {"sni": "shop.test"}}]


@pytest.fixture
def lab(image_suricata: None) -> Iterator[Lab]:
    with running_lab("l7drops", nodes=1, feature_gates={"L7NetworkPolicy": True}) as made:
        yield made


async def test_each_rejection_is_counted_once(lab: Lab, tmp_path: Path) -> None:
    keys = ClusterKeys.ensure(tmp_path)
    async with lab.client() as client:
        await apply_all(client, [namespace_manifest("x"), *(pod_manifest("x", name, NODE) for name in "ab")])
        source, server = sorted(await lab.wait_pods_ready(client, ["x/a", "x/b"]), key=lambda pod: pod.name)
        await enforce(client, policy("ingress", "b", ALLOWED))
    sent = Counter[str]()

    def get(path: str) -> bool:
        sent[path] += 1
        with connect(source, server.ips[0]) as sock:
            return answered(sock, f"GET {path}")

    def greet(name: str) -> bool:
        with connect(source, server.ips[0], HTTPS) as sock:
            return greeted(sock, keys, name)

    def rejected() -> int:
        return counted(lab, NODE)[DropReason.LAYER7_REJECT]

    with serving(server, keys, []):
        before = counted(lab, NODE)
        assert (get("/public"), greet("shop.test")) == (True, True)
        assert not any(get("/secret") for _ in range(REQUESTS))
        await eventually(rejected, equals=REQUESTS)
        assert not greet("bank.test")
        await eventually(rejected, equals=REQUESTS + 1)
        await eventually(lambda: counted(lab, NODE)[DropReason.LAYER7_DROP], "its later packets are dropped")
        # Suricata's resets are no drops. The Node's devices send a few packets of their own.
        assert (counted(lab, NODE) - before)[DropReason.UNKNOWN_SENDER] < REQUESTS

        adopted = suricata_of(lab, NODE, "antrea-suricata")
        lab.stop_process(f"{NODE}/antrea-agent")
        lab.start_process(f"{NODE}/antrea-agent")
        await eventually(lambda: counted(lab, NODE), "the new agent's metrics", ignoring=CalledProcessError)
        found = await eventually(lambda: not get("/later") and rejected(), interval=1, ignoring=OSError)
        assert found <= sent["/later"], "the previous agent has counted the others"
        assert suricata_of(lab, NODE, "antrea-suricata") == adopted
