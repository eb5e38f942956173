"""The order of versions, in which a development version precedes its release."""

from __future__ import annotations

import itertools

import pytest

from antctl.errors import CommandError
from antctl.install import versions
from runtime.version import VERSION
from tests.support import release

ASCENDING = ("0.2.0", "0.2.1", "0.3.0.dev0", "0.3.0.dev2", "0.3.0.dev10", "0.3.0", "0.3.1.dev0", "0.10.0")
RELEASED_CHECK = f"""
from antctl.install import versions
try:
    versions.check_installed({VERSION!r}, names_image=True)
except versions.CommandError as error:
    print(error)
"""


@pytest.mark.parametrize(("older", "newer"), list(itertools.pairwise(ASCENDING)))
def test_upgrade_is_allowed_and_downgrade_is_refused(monkeypatch, older: str, newer: str) -> None:
    monkeypatch.setattr(versions, "VERSION", newer)
    versions.check_installed(older, names_image=True)
    monkeypatch.setattr(versions, "VERSION", older)
    with pytest.raises(CommandError, match="downgrade"):
        versions.check_installed(newer, names_image=True)


@pytest.mark.skipif(bool(release.why_not(release.AFTER_0_2_0)), reason=release.NO_HISTORY)
def test_released_antctl_refuses_to_downgrade_this_version(tmp_path) -> None:
    released = release.Installation(tmp_path, release.source(release.AFTER_0_2_0))
    assert f"Use antctl {VERSION}, or downgrade" in released.run("python", "-Ic", RELEASED_CHECK)
