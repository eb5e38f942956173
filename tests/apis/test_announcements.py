"""An announcement counts only if it has addresses that a sandbox can have."""

import pytest

from apis.announcements import Announcement, pod_addresses


def announcing(*ips):
    return pod_addresses({"status": {"conditions": [Announcement(ips).condition()]}})


@pytest.mark.parametrize("ips", [("10.0.1.5",), ("fd00::5",), ("10.0.1.5", "fd00::5"), ("240.0.0.5",)])
def test_one_unicast_address_of_each_family_is_valid(ips):
    assert announcing(*ips) == ips


@pytest.mark.parametrize(
    "ips",
    [
        "10.0.1.5/24",
        "10.0.1.5 10.0.1.6",
        "10.0.1.5 ::ffff:10.0.1.6",
        "::ffff:10.0.1.5",
        "0.0.0.0",
        "::",
        "127.0.0.1",
        "::1",
        "224.0.0.1",
        "10.0.1.5 ff02::1",
        "255.255.255.255",
        "fe80::1",
    ],
)
def test_other_announcements_are_ignored(ips):
    assert announcing(*ips.split()) == ()
