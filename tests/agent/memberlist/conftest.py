from __future__ import annotations

import pytest

from agent.features.egress.memberlist import timing


@pytest.fixture
def short_absence(monkeypatch: pytest.MonkeyPatch) -> None:
    """On loopback the machine of a member always answers: whoever is silent is waited for."""
    monkeypatch.setattr(timing, "AWAY", 1.0)
