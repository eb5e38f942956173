"""The flows that copy an annotated pod's packets."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from agent.core.interfaces import InterfaceStore
from agent.datapath.pipeline.programmer import FlowProgrammer, ProgrammerError
from agent.features.flowexport.http.mirror import ANNOTATION, Mirror
from client.watch import WatchFrame
from runtime.tasks import Supervisor
from tests.agent.pipeline.nodes import NODE1, WEB0
from tests.support.waiting import eventually


async def test_flows_that_could_not_be_sent_are_tried_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The programmer keeps them for the next commit, and on a quiet node nobody else asks for one."""
    commit = AsyncMock(side_effect=[ProgrammerError("the switch refused a bundle as a whole"), None])
    monkeypatch.setattr(FlowProgrammer, "commit", commit)
    interfaces = InterfaceStore()
    interfaces.add(WEB0)
    mirror = Mirror(FlowProgrammer(tmp_path / "none", NODE1, tmp_path), interfaces)
    namespace: Any = json.dumps({"metadata": {"name": "default", "annotations": {ANNOTATION: "both"}}})
    await mirror.namespaces.events([WatchFrame("ADDED", namespace.encode())])
    running = Supervisor().start("mirror", mirror.run)
    try:
        await eventually(lambda: commit.await_count == 2, timeout=15)
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
