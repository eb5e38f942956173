"""Run layer 7 tests with the image's Suricata, which is newer than most hosts' own.

Set ``SURICATA`` to the path of a program to test that one instead.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy import image


def export(root: Path, directory: Path) -> None:
    """Create the command ``directory/suricata`` from copies, because its user cannot read the cache."""
    (loader,) = root.glob("usr/lib/*-linux-gnu/ld-linux-*")
    program, copies = root / "usr/bin/suricata", directory / "lib"
    listed = subprocess.check_output([loader, "--library-path", loader.parent, "--list", program], text=True)
    copies.mkdir()
    for path in (program, loader, *re.findall(r"=> (/.+) \(0x", listed)):
        shutil.copy(path, copies)
    command = f'exec {copies / loader.name} --library-path {copies} {copies}/suricata "$@"'
    (directory / "suricata").write_text(f"#!/bin/sh\n{command}\n")
    (directory / "suricata").chmod(0o755)


def is_wanted(session: pytest.Session) -> bool:
    """Return whether this run uses the image's Suricata. `make test` does not, so that it needs no image."""
    return not os.environ.get("SURICATA") and any(
        "image_suricata" in getattr(item, "fixturenames", ())
        and not any(map(item.get_closest_marker, ("packets", "kernel", "skip")))
        for item in session.items
    )


def pytest_collection_finish(session: pytest.Session) -> None:
    """Build the image up front, because that would exceed the first test's timeout."""
    if is_wanted(session) and not image.why_not() and not session.config.option.collectonly:
        image.keep_unpacked()


@pytest.fixture(scope="module")
def image_suricata(request: pytest.FixtureRequest) -> Iterator[None]:
    """Put the image's Suricata first on the PATH."""
    with tempfile.TemporaryDirectory() as name, pytest.MonkeyPatch.context() as patch:
        os.chmod(name, 0o755)
        if chosen := os.environ.get("SURICATA"):
            Path(name, "suricata").symlink_to(chosen)
        elif is_wanted(request.session):
            if reason := image.why_not():
                pytest.skip(f"{reason}; or set SURICATA to the path of this machine's Suricata")
            export(image.UNPACKED, Path(name))
        patch.setenv("PATH", name, prepend=os.pathsep)
        yield
