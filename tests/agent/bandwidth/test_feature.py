"""A new Pod has its limits before its traffic, even if the watch of Pods is behind."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from agent.core.interfaces import InterfaceStore
from agent.datapath.pipeline.client import FlowProgrammer
from agent.features.bandwidth.annotations import EGRESS
from agent.features.bandwidth.feature import FILE, PodBandwidth
from agent.net.model import PodInterface
from client.errors import ConnectionFailed
from tests.agent.pipeline.nodes import NODE1

HASH = "a" * 32
POD = PodInterface("web-1", "default", "web", "container", "02:00:00:00:00:03", (), 3, pod_uid="uid")


class Bed:
    """The feature with a watch that delivers nothing."""

    def __init__(self, run_dir: Path, reachable: bool = True) -> None:
        self.reachable = reachable
        self.interfaces = InterfaceStore()
        self.programmer = FlowProgrammer("/nowhere", NODE1, run_dir)
        self.feature = PodBandwidth(
            SimpleNamespace(
                node=NODE1,
                kube=self,
                interfaces=self.interfaces,
                switch=SimpleNamespace(programmer=self.programmer),
                settings=SimpleNamespace(run_dir=run_dir),
            )
        )

    async def get(self, path: str, query: object) -> bytes:
        if not self.reachable:
            raise ConnectionFailed("connection refused")
        annotations = {EGRESS: "1M", "kubernetes.io/config.hash": HASH}
        return json.dumps({"items": [{"metadata": {"uid": "uid", "annotations": annotations}}]}).encode()

    async def start(self, interface: PodInterface) -> None:
        await self.feature.restore()
        self.interfaces.add(interface)
        assert await self.feature.before_traffic("uid")

    def limited_ports(self) -> list[int]:
        return [port for port in range(10) if self.programmer.flows(f"bandwidth/{port}")]


@pytest.mark.parametrize("runtime_uid", ["uid", HASH])
async def test_a_pod_is_fetched_and_its_limit_follows_its_port(tmp_path: Path, runtime_uid: str) -> None:
    bed, pod = Bed(tmp_path), replace(POD, pod_uid=runtime_uid)
    await bed.start(pod)
    assert bed.limited_ports() == [3]
    bed.interfaces.add(replace(pod, ofport=4))
    assert bed.limited_ports() == [4]
    bed.interfaces.add(replace(POD, name="other-1", pod="other", ofport=4))
    assert bed.limited_ports() == []


async def test_a_pod_starts_without_the_api_and_with_a_damaged_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / FILE).write_text("{")
    await Bed(tmp_path, reachable=False).start(POD)
    assert FILE in caplog.text
    assert "starts before its bandwidth is known" in caplog.text


async def test_a_failed_write_names_the_file_and_does_not_delay_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / FILE).mkdir()
    bed = Bed(tmp_path)
    monkeypatch.setattr(bed.programmer, "commit", commit := AsyncMock())
    await bed.start(POD)
    with pytest.raises(OSError, match=f"{FILE}: Is a directory. Free space"):
        await bed.feature._reconcile()
    commit.assert_awaited_once()
