"""The repair of ports on the kernel datapath, which notices a deleted device itself."""

from __future__ import annotations

import pytest

from tests.e2e.test_port_repair import (  # noqa: F401
    bed,
    test_a_repair_is_finished_after_the_agent_is_killed_in_it,
    test_damage_is_repaired_and_policies_apply_throughout,
    test_damage_while_the_agent_is_down_is_repaired,
)

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]
