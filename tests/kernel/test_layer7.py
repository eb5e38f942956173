"""Layer 7 rules on the kernel datapath, where pods keep their offloads and conntrack translates otherwise."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from lab.handle import Lab
from tests.e2e.test_layer7 import (  # noqa: F401
    GATES,
    client,
    test_each_keyword_on_each_way,
    test_requests_to_a_node_port,
    test_rules_at_both_ends_hold_for_each_request_of_a_connection,
    world,
)
from tests.support.lab import running_lab

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("l7", family="dual", datapath="kernel", proxy_all=True, feature_gates=GATES) as made:
        yield made
