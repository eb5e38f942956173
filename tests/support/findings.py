"""Read the health findings of a lab's agent, as its AntreaAgentInfo publishes them."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import msgspec

from antctl.api.lookup import AGENT_INFOS
from apis.antrea.health import ANNOTATION, Report
from lab.handle import Lab
from tests.support.lab import command
from tests.support.patience import stretched


async def published(lab: Lab, node: str, component: str) -> list[tuple[str, str]]:
    """Return the severity and cause of each finding of one component."""
    async with lab.client() as client:
        metadata = json.loads(await client.get(f"{AGENT_INFOS}/{node}"))["metadata"]
    text = metadata.get("annotations", {}).get(ANNOTATION)
    findings = msgspec.json.decode(text, type=Report).findings if text else ()
    return [(each.severity, each.cause) for each in findings if each.component == component]


async def antctl_status(lab: Lab) -> tuple[int, str]:
    """Return the exit code of ``antctl status``, and its output on one line."""
    argv = [command("antctl"), "status", "--kubeconfig", str(lab.kubeconfig)]
    done = await asyncio.to_thread(
        subprocess.run, argv, capture_output=True, text=True, timeout=stretched(120)
    )
    return done.returncode, " ".join(done.stdout.split())


@contextmanager
def claimed_outside(lab: Lab, address: str) -> Iterator[str]:
    """Give an IPv4 address to the host outside, and yield that host's MAC address."""

    def outside(words: str) -> str:
        return subprocess.check_output(["ip", "-n", lab.directory.control_netns, *words.split()], text=True)

    device = json.loads(outside(f"-j route get {address}"))[0]["dev"]
    outside(f"address add {address}/32 dev {device}")
    try:
        yield json.loads(outside(f"-j link show {device}"))[0]["address"]
    finally:
        outside(f"address del {address}/32 dev {device}")
