"""Narrow the links of a lab, and read what antctl status says about them."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from lab.addressing import UNDERLAY_MTU
from lab.handle import Lab
from tests.support.lab import command
from tests.support.waiting import wait_until


@contextmanager
def narrowed(lab: Lab, device: str, mtu: int) -> Iterator[None]:
    """Lower an MTU outside the Nodes. A bridge, which routes, sends ICMP errors; a bridge's port does not."""
    change = ["ip", "-n", lab.directory.control_netns, "link", "set", device, "mtu"]
    subprocess.run([*change, str(mtu)], check=True)
    try:
        yield
    finally:
        subprocess.run([*change, str(UNDERLAY_MTU)], check=True)


def wait_for_status(lab: Lab, pattern: str, subcommand: str = "status") -> re.Match[str]:
    """Wait until the output, with single spaces, matches from the line Path MTU on."""

    def read() -> str:
        words = [command("antctl"), "--kubeconfig", str(lab.kubeconfig), *subcommand.split()]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        assert done.returncode == (" Problem " in done.stdout), done
        return " ".join(done.stdout.split())

    return wait_until(lambda: re.search(f"Path MTU {pattern}", read()), read, timeout=120, interval=1)
