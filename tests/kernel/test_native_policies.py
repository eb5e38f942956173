"""Antrea-native policies on the kernel datapath: the cases of the userspace datapath hold here too."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import pytest_asyncio

from tests.agent.packets.test_staged import test_more_than_can_be_logged_passes_and_is_counted  # noqa: F401
from tests.agent.pipeline.enforcing import Agent, running_agent, three_pods
from tests.agent.pipeline.test_ipv6_multicast import (  # noqa: F401
    test_a_pod_that_is_isolated_for_egress_sends_only_to_allowed_groups,
    test_a_pod_that_is_isolated_for_ingress_receives_only_from_allowed_peers,
)
from tests.agent.pipeline.test_native_packets import (  # noqa: F401
    test_an_established_connection_outlives_a_drop,
    test_icmp_by_type,
    test_pass_leaves_it_to_kubernetes_policies,
    test_rules_keep_their_order_while_others_are_inserted_between_them,
    test_sctp_is_decided_port_by_port,
    test_the_baseline_tier_decides_behind_kubernetes_policies,
    test_the_first_rule_that_holds_decides,
)
from tests.agent.pipeline.test_packets import (
    test_a_reply_to_a_denied_packet_is_checked_as_a_new_connection,  # noqa: F401
)
from tests.support.podnet import PodNet

pytestmark = pytest.mark.kernel


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    with three_pods(tmp_path_factory.mktemp("o"), "system") as net:
        yield net


@pytest_asyncio.fixture
async def agent(net: PodNet, tmp_path: Path) -> AsyncIterator[Agent]:
    async with running_agent(net, tmp_path) as agent:
        yield agent
