"""`make test` sends packets through every feature that the userspace datapath supports."""

from __future__ import annotations

import re
from pathlib import Path

from lab.directory import TRAFFIC_MODES
from runtime.features import GATES, REMOVED

FEATURES = {*GATES, *REMOVED, *TRAFFIC_MODES, "NetworkPolicy"}
WITHOUT_PACKETS = {
    "IPsecCertAuth": "IPsec needs the kernel datapath",
    "NFTablesHostNetworkMode": "the gate only permits a setting; the agent always uses nftables",
    "SupportBundleCollection": "it uploads files, and handles no Pod traffic",
}


def test_each_feature_has_either_a_packets_test_or_a_reason() -> None:
    marked = {
        name
        for path in Path(__file__).parent.rglob("test_*.py")
        for arguments in re.findall(r"^[^#\n]*pytest\.mark\.packets\(([^)]*)\)", path.read_text(), re.M)
        for name in re.findall(r'"(\w+)"', arguments)
    }
    assert WITHOUT_PACKETS.keys() <= FEATURES
    assert marked == FEATURES - WITHOUT_PACKETS.keys(), (
        "name each feature in the `packets` marker of a test in tests/e2e, or in WITHOUT_PACKETS"
    )
