from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterator

import pytest

from multicluster.member import connection, gateways
from tests.lab.api.process import LabApi
from tests.multicluster.clusters import ClusterSet, joined, running_apis


@pytest.fixture(scope="package")
def cluster_apis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, LabApi]]:
    with running_apis(tmp_path_factory.mktemp("clusterset")) as apis:
        yield apis


@pytest.fixture
async def clusters(
    cluster_apis: dict[str, LabApi], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> AsyncIterator[ClusterSet]:
    monkeypatch.setattr(gateways, "CONFIRM_SECONDS", 0.1)
    monkeypatch.setattr(connection, "RETRY_SECONDS", 0.2)
    async with joined(cluster_apis, "shop") as running:
        yield running
    crashes = [
        each
        for each in caplog.get_records("call")
        if each.levelno >= logging.ERROR and "mc-" in each.getMessage()
    ]
    assert not crashes
