"""Layer 7 rules on the kernel datapath, where pods keep their offloads and conntrack translates otherwise."""

from __future__ import annotations

import pytest

from tests.e2e.test_layer7 import (  # noqa: F401
    client,
    test_each_keyword_on_each_way,
    test_requests_to_a_node_port,
    test_rules_at_both_ends_hold_for_each_request_of_a_connection,
    world,
)

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]
