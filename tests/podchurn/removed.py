"""Run a daemon without one step of the design: ``python -m tests.podchurn.removed STEP PROGRAM ...``."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from typing import NamedTuple
from unittest import mock

ROOT = Path(__file__).resolve().parents[2]
AGENT, CONTROLLER = "antrea-agent", "antrea-controller"


class Removal(NamedTuple):
    outage: str  # in which the churn test must notice it
    program: str
    replacements: dict[str, object]


async def _nothing(*_, **__):
    return ()


async def _apply_one_by_one(self, items):
    for item in items:
        await _apply(self, [item])
        await asyncio.sleep(0.1)


_CLAIMS, _DELETED = "agent.features.pods.claims", "agent.features.pods.deleted.DeletedPods"
_STALE = "controller.core.pods.stale.StaleAddresses"
STEPS = {
    "announcing": Removal(
        "no agent",
        AGENT,
        {f"{_CLAIMS}.PodClaims.announce": mock.Mock(), f"{_CLAIMS}.PodClaims.admit": _nothing},
    ),
    "whole batches": Removal(
        "ended Pods run on",
        AGENT,
        {"agent.core.policies.controller.PolicyController.apply": _apply_one_by_one},
    ),
    "waiting": Removal(
        "a slow agent", CONTROLLER, {"controller.core.pods.claims.Claims._waits": lambda *_: ()}
    ),
    "holding": Removal("no agent", AGENT, {f"{_CLAIMS}.hold_flows": lambda *_: ()}),
    "storing holds": Removal(
        "no agent, and the other restarts", AGENT, {f"{_CLAIMS}.PodClaims._save": _nothing}
    ),
    "tracking reuse": Removal("no agent", CONTROLLER, {f"{_STALE}.add": mock.Mock()}),
    "distrusting the past": Removal(
        "no agent, and the controller restarts", CONTROLLER, {f"{_STALE}.assume_all": mock.Mock()}
    ),
    "leaving late": Removal(
        "ended Pods run on without their agent",
        CONTROLLER,
        {"controller.core.pods.tracker.PodTracker._will_confirm": lambda *_: False},
    ),
    "disconnecting": Removal(
        "ended Pods run on", AGENT, {f"{_DELETED}._deny": mock.Mock(), f"{_DELETED}._still_running": _nothing}
    ),
    "denied peers wait": Removal("no controller", AGENT, {"apis.policy_subjects.denied_peers": lambda _: []}),
    "reused addresses wait": Removal(
        "no controller", AGENT, {f"{_CLAIMS}.PodClaims.is_fresh": lambda *_: True}
    ),
}


def remove(lab, step, directory):
    """Replace the lab's agents or controllers with ones that lack the step."""
    program = STEPS[step].program
    script = directory / "bin" / program
    script.parent.mkdir()
    script.write_text(
        f'#!/bin/sh\ncd "{ROOT}" && exec "{sys.executable}" -m {__name__} "{step}" {program} "$@"\n'
    )
    script.chmod(0o755)
    agents = [f"{node}/{AGENT}" for node in lab.directory.nodes()]
    for process in agents if program == AGENT else lab.controllers():
        lab.replace_process(process, directory)


if __name__ == "__main__":
    from agent.commands import agent
    from agent.core.policies.controller import PolicyController
    from controller.commands import controller

    _apply = PolicyController.apply
    for name, replacement in STEPS[sys.argv.pop(1)].replacements.items():
        mock.patch(name, replacement).start()
    {AGENT: agent, CONTROLLER: controller}[sys.argv.pop(1)]()
