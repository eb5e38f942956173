"""The kubernetes tier: tests with the marker ``kubernetes`` run against a real control plane."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator

import pytest
import pytest_asyncio

from antctl.api.mode import current
from antctl.api.session import Session
from antctl.kube.client import Kube
from antctl.main import run
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.reused import ReusedCluster


@pytest.fixture(scope="package", autouse=True)
def _one_thread_each() -> Iterator[None]:
    """Other tiers run beside this one, and Go's threads take a sixth more time looking for work."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GOMAXPROCS", "1")
        yield


@pytest.fixture(scope="package")
def _reused(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ReusedCluster]:
    made = ReusedCluster(tmp_path_factory.mktemp("cluster"))
    yield made
    asyncio.run(made.stop())


@pytest_asyncio.fixture
async def cluster(_reused: ReusedCluster) -> AsyncIterator[Cluster]:
    """A control plane with the project's CRDs, and nothing of other tests in it."""
    async with _reused.turn() as lent:
        yield lent


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared_cluster(_reused: ReusedCluster) -> AsyncIterator[Cluster]:
    """The same for all tests of a file; they clean up after themselves or use names of their own.

    Its client belongs to the loop of the file: mark such tests ``asyncio(loop_scope="module")``."""
    async with _reused.turn() as lent:
        yield lent


@pytest.fixture
def kube(cluster: Cluster) -> Kube:
    return Kube(Session(current(), str(cluster.kubeconfig)))


@pytest.fixture
def plan(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """Run ``antctl migrate --dry-run``, and return what it prints."""

    def call(*arguments: str, fails: bool = False) -> str:
        code = run(["antctl", "-k", str(cluster.kubeconfig), "migrate", "--dry-run", *arguments])
        output = "".join(capsys.readouterr())
        assert code == int(fails), output
        return output

    return call
