"""Who has which address, read off frames that anybody on the underlay can send."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.host.claims import claim
from agent.net.neighbors import announcement

MAC = "0a:00:00:00:00:07"


def announcement_of(ip: str, mac: str) -> bytes:
    return announcement(bytes.fromhex(mac.replace(":", "")), ipaddress.ip_address(ip).packed)


@pytest.mark.parametrize("ip", ["192.0.2.100", "2001:db8::100"])
def test_announcements(ip: str) -> None:
    assert claim(announcement_of(ip, MAC)) == (ipaddress.ip_address(ip), MAC)
    assert claim(announcement_of(ip, "ff:ff:ff:ff:ff:ff")) is None
    assert claim(announcement_of(ip, "00:00:00:00:00:00")) is None


@given(st.sampled_from(["192.0.2.100", "2001:db8::100"]), st.integers(0, 85))
def test_what_was_cut_off_says_nothing(ip: str, length: int) -> None:
    frame = announcement_of(ip, MAC)
    if length < len(frame):
        assert claim(frame[:length]) is None


@given(st.binary(max_size=128))
def test_anything_can_arrive(frame: bytes) -> None:
    claim(frame)
