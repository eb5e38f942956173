"""What the signatures mean is tried with Suricata in tests/e2e/test_layer7.py."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.core.suricata.signatures import signatures
from agent.net.model import L7Protocol

TEXT = st.text('";\\\n\r\0|/()#$*,: a1ä\u2028', max_size=20).map("a".__add__)


@given(TEXT, TEXT, TEXT, TEXT)
def test_text_changes_nothing_outside_of_its_quotes(name: str, host: str, method: str, path: str) -> None:
    def frame(name: str, host: str, method: str, path: str) -> str:
        text = signatures(name, name, [L7Protocol("http", host, method, path), L7Protocol("tls", host)], True)
        assert text.isascii()
        return re.sub(r'"[^";\n\r\0]*(?<!\\)"', "", text)

    assert frame(name, host, method, path) == frame("a", "a", "a", "a")


@pytest.mark.parametrize("entry", [L7Protocol("http", path="/" * 10**6), L7Protocol("tls", "a" * 10**6)])
def test_too_much_is_refused(entry: L7Protocol) -> None:
    with pytest.raises(ValueError, match="8000 bytes"):
        signatures("policy", "rule", [entry])
