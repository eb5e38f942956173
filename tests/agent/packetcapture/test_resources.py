"""What captures may take of a Node."""

from __future__ import annotations

import subprocess
import sys

import msgspec
import pytest

from agent.config import AgentConfig
from agent.features.packetcapture import budget, files
from apis.antrea.packetcaptures import PacketCapture
from apis.antrea.traceflows import NAMESPACE_LABEL
from runtime.quota import QuotaExceeded, SharedResources


def request(namespace: str, name: object) -> PacketCapture:
    metadata = {"name": f"local.{namespace}.{name}", "uid": f"{namespace}{name}"[:36]}
    spec = {"captureConfig": {"firstN": {"number": 1_000_000}}}
    document = {"metadata": {**metadata, "labels": {NAMESPACE_LABEL: namespace}}, "spec": spec}
    return msgspec.convert(document, PacketCapture)


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> budget.Budget:
    monkeypatch.setattr(budget, "SHARED_RESOURCES", SharedResources("agent"))
    return budget.Budget(AgentConfig())


def test_teams_leave_room_for_the_administrator(node: budget.Budget) -> None:
    for team in "abcdefgh":
        node.start(request(team, 0))
    with pytest.raises(QuotaExceeded, match="that Namespaces share"):
        node.start(request("i", 0))
    assert node.start(request("", 0)) == (128, "packetCapture.maxFileSize")


def test_files_count_until_they_are_deleted(node: budget.Budget) -> None:
    for name in range(4):
        assert node.start(request("shop", name))[0] == 32
        node.finish(request("shop", name), 32 << 20)
    with pytest.raises(QuotaExceeded, match="packetCaptureSize"):
        node.start(request("shop", 4))
    node.start(request("bank", 0))
    node.release(request("shop", 0))
    node.start(request("shop", 4))


def test_the_longest_name_fits_the_file_system() -> None:
    assert len(files.file_name(request("a", "n" * 245).metadata)) <= 255


def test_the_implementation_is_imported_only_with_the_gate() -> None:
    script = "import sys, agent.main, agent.registry; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    assert [name for name in loaded if ".packetcapture." in name] == ["agent.features.packetcapture.feature"]
