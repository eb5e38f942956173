"""Run tests with the image's Suricata and Open vSwitch, which are newer than most hosts' own.

Set ``SURICATA`` to the path of a program, or ``OVS_PROGRAMS`` to a directory of programs, to test those
instead. ``python -m tests.support.imageprograms DIRECTORY`` exports the image's Open vSwitch for a lab.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.deploy import image

_OVS_PROGRAMS = (
    "usr/lib/openvswitch-switch/ovs-vswitchd",
    "usr/sbin/ovsdb-server",
    *(f"usr/bin/{name}" for name in ("ovs-appctl", "ovs-ofctl", "ovs-vsctl", "ovsdb-tool")),
)
_OVERRIDES = {"image_suricata": "SURICATA", "image_ovs": "OVS_PROGRAMS"}  # variables, by fixture


def export(root: Path, path: str, directory: Path, environment: str = "") -> None:
    """Create a command in ``directory`` from copies, because its user may be unable to read the cache."""
    (loader,) = root.glob("usr/lib/*-linux-gnu/ld-linux-*")
    program, copies = root / path, directory / "lib"
    listed = subprocess.check_output([loader, "--library-path", loader.parent, "--list", program], text=True)
    (copies / "loaders").mkdir(parents=True, exist_ok=True)
    for each in (program, *re.findall(r"=> (/.+) \(0x", listed)):
        shutil.copy(each, copies)
    named = shutil.copy(loader, copies / "loaders" / program.name)  # the process gets this file's name
    command = f'{environment} exec {named} --library-path {copies} {copies / program.name} "$@"'
    (directory / program.name).write_text(f"#!/bin/sh\n{command}\n")
    (directory / program.name).chmod(0o755)


def export_suricata(root: Path, directory: Path) -> None:
    export(root, "usr/bin/suricata", directory)


def export_ovs(root: Path, directory: Path) -> None:
    """Export Open vSwitch with its database schema and the XDP programs that its AF_XDP ports load."""
    data = directory / "share"
    shutil.copytree(next(root.glob("usr/lib/*-linux-gnu/bpf")), data, dirs_exist_ok=True)
    shutil.copy(root / "usr/share/openvswitch/vswitch.ovsschema", data)
    for path in _OVS_PROGRAMS:
        export(root, path, directory, f"OVS_PKGDATADIR={data} LIBXDP_OBJECT_PATH={data}")


def is_wanted(session: pytest.Session, fixture: str) -> bool:
    """Return whether this run uses the image for a fixture. `make test` does not, so that it needs none."""
    return not os.environ.get(_OVERRIDES[fixture]) and any(
        fixture in getattr(item, "fixturenames", ())
        and not any(map(item.get_closest_marker, ("packets", "kernel", "skip")))
        for item in session.items
    )


def pytest_collection_finish(session: pytest.Session) -> None:
    """Build the image up front, because that would exceed the first test's timeout."""
    wanted = any(is_wanted(session, fixture) for fixture in _OVERRIDES)
    if wanted and not image.why_not() and not session.config.option.collectonly:
        image.keep_unpacked()


@contextmanager
def _first_on_path(request: pytest.FixtureRequest, fill: Callable[[Path, Path], None]) -> Iterator[Path]:
    """Put a directory first on the PATH. It has the image's programs if this run uses them."""
    with tempfile.TemporaryDirectory() as name, pytest.MonkeyPatch.context() as patch:
        os.chmod(name, 0o755)
        if is_wanted(request.session, request.fixturename):
            if reason := image.why_not():
                pytest.skip(f"{reason}; or set {_OVERRIDES[request.fixturename]} to use this machine's")
            fill(image.UNPACKED, Path(name))
        patch.setenv("PATH", name, prepend=os.pathsep)
        yield Path(name)


@pytest.fixture(scope="module")
def image_suricata(request: pytest.FixtureRequest) -> Iterator[None]:
    """Put the image's Suricata first on the PATH."""
    with _first_on_path(request, export_suricata) as directory:
        if chosen := os.environ.get("SURICATA"):
            (directory / "suricata").symlink_to(chosen)
        yield


@pytest.fixture(scope="module")
def image_ovs(request: pytest.FixtureRequest) -> Iterator[Path]:
    """Put the image's Open vSwitch first on the PATH, and return its directory."""
    with _first_on_path(request, export_ovs) as directory:
        if chosen := os.environ.get("OVS_PROGRAMS"):
            for program in Path(chosen).glob("ovs*"):
                (directory / program.name).symlink_to(program)
        yield directory


if __name__ == "__main__":
    image.keep_unpacked()
    export_ovs(image.UNPACKED, Path(sys.argv[1]).resolve())
