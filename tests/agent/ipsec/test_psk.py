"""The key from the environment."""

from __future__ import annotations

import pytest

from agent.features.encryption.ipsec.psk import VARIABLE, pre_shared_key
from runtime.errors import ConfigurationError


def test_a_missing_or_empty_secret_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(VARIABLE, raising=False)
    with pytest.raises(ConfigurationError, match=r"is not set.*Secret antrea-ipsec"):
        pre_shared_key()
    monkeypatch.setenv(VARIABLE, " \n")
    with pytest.raises(ConfigurationError, match=r"is empty.*Secret antrea-ipsec"):
        pre_shared_key()


def test_a_key_stays_between_its_quotes(monkeypatch: pytest.MonkeyPatch) -> None:
    def passed_on(key: str) -> str:
        monkeypatch.setenv(VARIABLE, key)
        return pre_shared_key()

    assert passed_on("c2Vj+/ret= $x") == "c2Vj+/ret= $x"
    odd = {passed_on(key) for key in ('a"b', "a\n", "ä", "\udcff", "a" * 5000)}
    assert len(odd) == 5
    assert all(key.isascii() and key.isalnum() for key in odd)
