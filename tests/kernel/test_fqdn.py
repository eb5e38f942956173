"""Large DNS responses on the kernel datapath, which reassembles fragments before the agent sees them."""

from __future__ import annotations

import pytest

from tests.agent.packets.conftest import agent, outside, remote  # noqa: F401
from tests.agent.packets.test_fqdn import (  # noqa: F401
    server,
    test_every_address_of_a_response_in_several_packets_is_allowed,
)
from tests.kernel.test_native_policies import net  # noqa: F401

pytestmark = pytest.mark.kernel
