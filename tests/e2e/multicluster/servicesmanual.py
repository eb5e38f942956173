"""The commands of docs/tasks/multicluster-services.md."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.docs.reader import LabReader
from tests.e2e.multicluster.testbed import Bed


class TestServicesManual:
    async def test_the_manual_exports_a_service_and_stops(self, bed: Bed, tmp_path: Path) -> None:
        reader = LabReader(tmp_path, bed.lab(1))
        reader.run(f"export KUBECONFIG={bed.clusterset.kubeconfig}")
        remove = "kubectl --context cluster-2 delete pod,service,serviceexport shop --now --ignore-not-found"
        bed.cleanup.push_async_callback(asyncio.to_thread, reader.run, remove)
        assert "NoConflicts" in await asyncio.to_thread(reader.follow, "tasks/multicluster-services.md")
