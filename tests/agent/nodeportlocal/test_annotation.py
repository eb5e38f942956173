"""The annotation's text: that of Antrea v2.7, and what else may stand there."""

from __future__ import annotations

import pytest

from agent.features.nodeportlocal.annotation import Entry, read, write

# Of a dual-stack Service.
BOTH = (
    '[{"podPort":8080,"nodeIP":"192.0.2.1","nodePort":61002,"protocol":"tcp","ipFamily":"IPv4"},'
    '{"podPort":8080,"nodeIP":"2001:db8::1","nodePort":61003,"protocol":"tcp","ipFamily":"IPv6"}]'
)
FIRST = Entry(61002, "IPv4", 8080, "192.0.2.1", "tcp")
SECOND = Entry(61003, "IPv6", 8080, "2001:db8::1", "tcp")


def test_it_is_read_and_written() -> None:
    assert read(BOTH) == (FIRST, SECOND)
    assert write((FIRST, SECOND)) == BOTH


def test_the_order_does_not_matter() -> None:
    assert read(write((SECOND, FIRST))) == (FIRST, SECOND)


def test_older_releases_did_not_say_that_it_is_ipv4() -> None:
    assert read(BOTH.partition("}")[0].replace(',"ipFamily":"IPv4"', "") + "}]") == (FIRST,)


@pytest.mark.parametrize("text", ["", "no list", "[{", '{"podPort":1}', '[{"podPort":"80"}]', "null", "[]"])
def test_what_is_no_use_says_nothing(text: str) -> None:
    assert read(text) == ()
