"""Only versions of Open vSwitch that cannot abort on it get port translation for every connection."""

import pytest

from agent.core.nodes.ovs_abilities import translates_ports


@pytest.mark.parametrize(
    ("version", "expected"),
    [("3.1.0", False), ("3.4.9", False), ("", False), ("3.5.0", True), ("3.10.1", True), ("4.0.0", True)],
)
def test_port_translation_needs_version_3_5(version: str, expected: bool) -> None:
    assert translates_ports(f"ovs-vswitchd (Open vSwitch) {version}") == expected
