"""DNS responses on the kernel datapath, which reassembles fragments before the agent sees them."""

from __future__ import annotations

import pytest

from tests.agent.packets.conftest import agent, outside, remote  # noqa: F401
from tests.agent.packets.test_fqdn import (  # noqa: F401
    names,
    server,
    test_a_pod_past_its_rate_of_copies_loses_no_response_and_disturbs_no_other_pod,
    test_every_address_of_a_response_in_several_packets_is_allowed,
    test_flow_export_learns_names_without_holding_responses,
)
from tests.kernel.test_native_policies import net  # noqa: F401

pytestmark = pytest.mark.kernel
