from collections.abc import Iterator

import pytest

from tests.agent.hostnetwork.network import Network, running_network


@pytest.fixture
def net() -> Iterator[Network]:
    with running_network() as network:
        yield network
