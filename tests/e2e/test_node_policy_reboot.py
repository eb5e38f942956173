"""A Node enforces its last policies after a reboot, until a controller or the administrator changes them."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.core.nodepolicies.saved import FILE
from lab.handle import Lab
from tests.docs.pages import blocks, code
from tests.docs.reader import LabReader
from tests.support.lab import reboot_with_unit, running_lab
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

PAGE = "tasks/node-policies.md"
AGENT, CONTROLLER = "node-1/antrea-agent", "antrea-controller"
CLOSED = "antrea-lab probe outside node/node-1:22  # exits with 1 and prints: timeout"
OPEN = "antrea-lab probe outside node/node-1:22  # exits with 1 and prints: refused"
HOST_NETWORK = "kubectl get antreaagentinfo node-1 -o jsonpath='{.agentConditions[*].message}'"


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("boot", nodes=1, feature_gates={"NodeNetworkPolicy": True}) as running:
        yield running


@pytest.fixture
def file(lab: Lab) -> Path:
    return lab.directory.node("node-1").state / FILE


@pytest.fixture
def reader(lab: Lab, file: Path, tmp_path: Path) -> LabReader:
    """A reader who has closed the Node's SSH port."""
    made = LabReader(tmp_path, lab)
    (tmp_path / "ssh.yaml").write_text(next(each.text for each in blocks(PAGE) if "# ssh.yaml" in each.text))
    made.run("kubectl label --overwrite node node-1 node-role.kubernetes.io/control-plane=")
    made.run("kubectl apply -f ssh.yaml")
    wait_until(lambda: file.exists() and "dport 22" in file.read_text(), timeout=120)
    return made


def has_rule(lab: Lab) -> bool:
    return "dport 22" in lab.run_on_node("node-1", ["nft", "list", "ruleset"]).stdout


def test_rules_return_without_api_or_controller_and_end_with_the_policy(
    lab: Lab, reader: LabReader, file: Path
) -> None:
    lab.stop_process(CONTROLLER)
    reader.run("kubectl delete acnp ssh")
    lab.kill("api", "SIGSTOP")
    try:
        lab.reboot("node-1")
        wait_until(lambda: has_rule(lab), timeout=180)
        lab.run_on_node("node-1", ["nft", "flush", "ruleset"])
        wait_until(lambda: has_rule(lab), timeout=180)
        lab.kill("api", "SIGCONT")  # the probe needs it
        reader.run(CLOSED)
    finally:
        lab.kill("api", "SIGCONT")
        lab.start_process(CONTROLLER)
    reader.run(OPEN)
    wait_until(file.exists, equals=False)
    for remedy in ("Install the systemd unit", "set protectNFTables"):
        reader.run(f"kubectl get antreaagentinfo node-1 -o json  # prints: {remedy}")


def test_a_damaged_file_is_reported_and_replaced(lab: Lab, reader: LabReader, file: Path) -> None:
    lab.stop_process(CONTROLLER)
    lab.power_off("node-1")
    whole = file.read_bytes()
    file.write_bytes(whole[:100])
    try:
        lab.reboot("node-1")
        reader.run(f"{HOST_NETWORK}  # prints: the file is damaged")
    finally:
        lab.start_process(CONTROLLER)
    reader.run(CLOSED)
    wait_until(file.read_bytes, equals=whole)


def test_the_console_commands_end_a_lockout(lab: Lab, reader: LabReader, file: Path) -> None:
    log = lab.directory.node("node-1").log / "antrea-agent.log"
    starts = log.read_text().count("is ready")
    lab.stop_process(CONTROLLER)
    try:
        reboot_with_unit(lab, "node-1")
        assert has_rule(lab)
        wait_until(lambda: log.read_text().count("is ready") > starts, timeout=180)
        reader.run(CLOSED)
        [commands] = code(PAGE, "Recover from a lockout")
        lab.run_on_node("node-1", ["sh", "-ec", commands.replace("/var/lib/antrea", str(file.parent))])
        reader.run(OPEN)
        assert not file.exists()
    finally:
        lab.start_process(CONTROLLER)
    reader.run(CLOSED)


def test_turning_the_gate_off_deletes_the_saved_rules(lab: Lab, reader: LabReader, file: Path) -> None:
    config = lab.directory.node("node-1").agent_config
    lab.stop_process(AGENT)
    config.write_text(config.read_text().replace("NodeNetworkPolicy: true", "NodeNetworkPolicy: false"))
    lab.start_process(AGENT)
    reader.run(OPEN)
    assert not file.exists()
