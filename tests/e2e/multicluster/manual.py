"""Follow docs/tasks/multicluster.md."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path

import pytest

from lab import membership
from tests.docs.pages import code
from tests.docs.reader import LabReader, commands
from tests.e2e.multicluster.testbed import Bed

PAGE = "tasks/multicluster.md"


class TestManual:
    @pytest.mark.timeout(900)
    async def test_the_page_from_the_first_example_to_leaving_and_joining_again(
        self, bed: Bed, tmp_path: Path
    ) -> None:
        bed.cleanup.push_async_callback(membership.create, bed.clusterset.clusters)
        reader = LabReader(tmp_path, bed.lab(1))
        for command in (
            "kubectl --context cluster-1 delete pod/client",
            "kubectl --context cluster-2 delete pod/web service/web serviceexport/web",
        ):
            bed.cleanup.callback(reader.run, f"{command} --now --ignore-not-found")
        example = commands(code(PAGE, "Try it")[0])
        assert len(example) == 5

        # A lab runs controllers as processes. tests/kubernetes/test_multicluster.py applies the manifests.
        pod = "--image example --set health.healthProbeBindAddress=:8080 --set webhook.port=9443"
        instead = {"mc deploy": f"{{}} {pod} --dry-run | grep -c 'kind: Deployment'"}
        printed = await asyncio.to_thread(reader.follow, PAGE, instead)
        assert re.search(r"cluster-1 +direct +\S+ +2/2 reachable +[\d.]+ ms", printed)

        printed = await asyncio.to_thread(reader.follow, PAGE, only=["Join a member"])
        assert "Path to cluster cluster-1: direct" in printed
        assert "Warning" not in printed
        await asyncio.to_thread(reader.run, example[-1])
