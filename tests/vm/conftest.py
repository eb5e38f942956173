"""All tests of the vm tier share one cluster, and print its state when they fail."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.vm.cluster import GuestCluster, running


@pytest.fixture(scope="session")
def guests() -> Iterator[GuestCluster]:
    with running() as started:
        yield started


@pytest.fixture
def cluster(guests: GuestCluster, request: pytest.FixtureRequest) -> Iterator[GuestCluster]:
    failures = request.session.testsfailed
    yield guests
    if request.session.testsfailed > failures:
        for command in (
            "get nodes,pods -A -o wide",
            "get events -A --field-selector=type=Warning",
            "logs -n kube-system -l app=antrea --all-containers --prefix --tail=60",
        ):
            print(guests.kubectl(*command.split(), check=False))
