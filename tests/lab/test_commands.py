"""Pods that run a command, and what `antctl check installation` finds out with them between two nodes."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from client.resources import PODS
from lab import apply, pods
from lab.handle import Lab
from tests.e2e.test_audit_log import printed
from tests.support.lab import command, running_lab
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("commands", nodes=2) as running:
        yield running


def check(lab: Lab, *words: str) -> tuple[int, dict[str, str]]:
    """The exit status, and what became of each test."""
    done = subprocess.run(
        [command("antctl"), "check", "installation", "-k", str(lab.kubeconfig), *words],
        capture_output=True, text=True, timeout=120, check=False,
    )  # fmt: skip
    return done.returncode, dict(re.findall(r"Test ([a-z0-9-]+) (passed|failed|was skipped)", done.stdout))


async def ended(lab: Lab, name: str, *words: str) -> dict[str, Any]:
    """The state of the container of a Pod with this command, once it has ended."""
    document = pods.pod(f"default/{name}", ports=(), restartPolicy="Never")
    document["spec"]["containers"] = [{"name": "main", "image": pods.COMMAND, "command": list(words)}]
    async with lab.client() as client:
        await apply.apply_all(client, [document])

        async def final_status() -> dict[str, Any] | None:
            status = (await client.request("GET", PODS.path(name, "default"))).json()["status"]
            return status if status.get("phase") in ("Succeeded", "Failed") else None

        return dict((await eventually(final_status))["containerStatuses"][0]["state"]["terminated"])


async def test_a_command_is_nobodys_and_its_end_is_in_the_status(lab: Lab) -> None:
    found = await ended(lab, "fails", "sh", "-c", "id -u; ip -o link | wc -l; exit 3")
    assert (found["exitCode"], found["message"]) == (3, "65534\n2\n")
    assert (await ended(lab, "succeeds", "true"))["exitCode"] == 0


def test_probe_takes_nodes_and_protocols_as_explain_does(lab: Lab) -> None:
    words = [command("antrea-lab"), "probe", "--name", lab.name, "outside", "node/node-2:9/udp"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)
    assert done.stdout.startswith("outside → 172.31.0.2:9/UDP: "), done.stderr


def test_logs_command_explains_a_missing_audit_log(lab: Lab) -> None:
    shown = printed(lab, "node-1")
    assert (shown.returncode, shown.stdout) == (1, "")
    assert "no connection has been logged on node-1 yet" in shown.stderr


def test_the_installation_is_checked_between_two_nodes(lab: Lab) -> None:
    code, found = check(lab, "--network-policy-delay", "1s")
    assert code == 0
    assert {name for name, outcome in found.items() if outcome == "passed"} == {
        "pod-to-pod-intranode-connectivity",
        "pod-to-pod-internode-connectivity",
        "egress-deny-all-connectivity",
        "ingress-deny-all-connectivity",
        "memberlist",
    }
    assert "failed" not in found.values()


def test_a_way_between_nodes_that_is_interrupted_is_found(lab: Lab) -> None:
    lab.run_on_node("node-2", ["ip", "link", "set", "br-phy", "down"])
    lab.run_on_node("node-1", ["ip", "link", "set", "br-phy", "down"])
    assert check(lab, "--run", "pod-to-pod") == (
        1,
        {"pod-to-pod-intranode-connectivity": "passed", "pod-to-pod-internode-connectivity": "failed"},
    )
