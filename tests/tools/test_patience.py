"""The time limits of tests grow with the machine's load, up to a cap."""

import pytest

from tests.support.patience import stretched


@pytest.mark.parametrize(("load", "seconds"), [(0.1, 10), (40, 200), (5_000, 240)])
def test_stretched_is_bounded(monkeypatch: pytest.MonkeyPatch, load: float, seconds: float) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 2)
    monkeypatch.setattr("os.getloadavg", lambda: (load, 0, 0))
    assert stretched(10) == seconds
