"""``antctl ui`` as a process, and this machine's Chromium before it."""

from __future__ import annotations

import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from typing import TYPE_CHECKING, NamedTuple

from tests.support.lab import command

if TYPE_CHECKING:
    from playwright.sync_api import Browser

DESK, PHONE = {"width": 1280, "height": 760}, {"width": 390, "height": 800}
OFF_THE_NETWORK = [
    "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]  # fmt: skip


class Served(NamedTuple):
    address: str  # as printed
    pid: int

    @property
    def origin(self) -> str:
        return self.address.partition("/?")[0]


def why_not() -> str | None:
    if shutil.which("chromium") and find_spec("playwright"):
        return None
    return "the pages of antctl ui need chromium and playwright: `tools/setup --tests` installs them"


@contextmanager
def chromium() -> Iterator[Browser]:
    from playwright.sync_api import sync_playwright

    with sync_playwright() as driver:
        yield driver.chromium.launch(executable_path=shutil.which("chromium"), args=OFF_THE_NETWORK)


@contextmanager
def served(program: str, *words: str, env: dict[str, str] | None = None) -> Iterator[Served]:
    """It has to end well at Ctrl-C, with neither a traceback nor its token in its log."""
    line = [command(program), "ui", "--port=0", *words, *([] if env else ["--no-browser"])]
    with (
        tempfile.TemporaryFile("w+") as log,
        subprocess.Popen(line, stdout=subprocess.PIPE, stderr=log, text=True, env=env) as process,
    ):
        try:
            address = process.stdout.readline().strip()
            assert address.startswith("http://127.0.0.1:")
            yield Served(address, process.pid)
            process.send_signal(signal.SIGINT)
            assert process.wait(60) == 0
        finally:
            process.kill()
            log.seek(0)
            said = log.read()
            print(said.partition("your rights:\n")[2] if address else said, end="")
    assert "Traceback" not in said
    assert address.partition("=")[2] not in said
