"""FQDN rules on the kernel datapath, with a whole agent that is stopped, killed and frozen."""

from __future__ import annotations

import pytest

from tests.e2e.test_fqdn import (  # noqa: F401
    test_a_restart_keeps_ttls_and_only_pods_with_denying_rules_wait_for_dns,
    test_a_rule_matches_the_names_along_a_cname_chain_only_for_the_team_that_asked,
    test_dns_bypasses_a_frozen_agent_which_then_learns_the_addresses,
    test_the_liveness_port_is_repaired_and_ends_with_the_last_rule,
    world,
)

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]
