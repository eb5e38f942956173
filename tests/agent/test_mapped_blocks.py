"""Agents can decode each IP block that the controller makes from IPv4-mapped addresses."""

from __future__ import annotations

import pytest

from agent.core.policies.wire import network
from apis.controlplane import v1beta2_pb2 as pb
from apis.kubernetes.networking import IPBlock, NetworkPolicy
from computation.reading import encoded_block


@pytest.mark.parametrize(
    ("block", "expected"),
    [
        (IPBlock("::/0", ("::ffff:0:0/96", "fd00::/8")), ["::/0", "fd00::/8"]),
        (IPBlock("::ffff:10.0.0.0/8"), ["::/8"]),
        (IPBlock("::ffff:0:0/96"), []),
        (IPBlock("0.0.0.0/0", ("::ffff:10.0.0.0/104",)), []),
    ],
)
def test_block_is_ipv6_or_is_skipped_with_a_warning(block: IPBlock, expected: list[str]) -> None:
    warnings: list[str] = []
    raw = encoded_block(NetworkPolicy(), "ipBlock", block, warnings.append)
    sent = [pb.IPBlock.FromString(raw)] if raw else []
    assert [str(network(net)) for each in sent for net in (each.cidr, *getattr(each, "except"))] == expected
    assert len(warnings) == (0 if expected else 1)
