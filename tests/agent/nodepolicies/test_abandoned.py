"""A stopping agent deletes the saved rules while its other tasks still run."""

import asyncio
import threading
from pathlib import Path

from agent.core.nodepolicies.enforcement import TABLE
from agent.core.nodepolicies.saved import FILE, SavedPolicies
from runtime.tasks import Supervisor
from tests.support.waiting import eventually


async def test_no_write_restores_an_abandoned_file(tmp_path: Path) -> None:
    saved, supervisor = SavedPolicies(tmp_path, TABLE, {}), Supervisor()
    rendering, resume, next_pass, end = (threading.Event() for _ in range(4))

    def render(started: threading.Event, proceed: threading.Event) -> str:
        started.set()
        proceed.wait()
        return "  chain input {\n  }\n"

    supervisor.start("saved", saved.loop.run)
    try:
        saved.save(lambda: render(rendering, resume))
        await eventually(rendering.is_set)
        await saved.abandon("the DaemonSet is gone")
        saved.save(lambda: render(next_pass, end))
        resume.set()
        await eventually(next_pass.is_set)
        assert not await asyncio.to_thread((tmp_path / FILE).exists)
    finally:
        resume.set()
        end.set()
        await supervisor.close()
