"""Check that every Node has IPsec or WireGuard keys for every other Node, as reported by the agents."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from antctl.api.lookup import AGENT_INFOS, fetch
from antctl.api.session import Session
from antctl.checks.results import Unclear
from antctl.errors import CommandError
from antctl.health.conditions import SILENT
from runtime.interrupts import pause

PATIENCE = 15.0  # seconds for agents that have just started
NAMED = 10


def check(session: Session, mode: str) -> str:
    """Check IPsec or WireGuard on all Nodes. Raises CommandError, or Unclear if no Node uses it."""
    deadline = time.monotonic() + PATIENCE
    while True:
        infos = fetch(session, AGENT_INFOS, "what agents report cannot be read").get("items") or []
        if not (wrong := problems(infos, mode)):
            return f"all {len(infos)} Nodes are encrypted with one another"
        if time.monotonic() > deadline:
            more = [f"and {len(wrong) - NAMED} more Nodes"] if len(wrong) > NAMED else []
            raise CommandError("\n  ".join(["not all Nodes are encrypted", *wrong[:NAMED], *more]))
        pause(1.0)


def problems(infos: Sequence[Mapping[str, Any]], mode: str) -> list[str]:
    """Return one message for each Node with an encryption problem. Raises Unclear."""
    conditions = {
        info["metadata"]["name"]: condition
        for info in infos
        for condition in info.get("agentConditions") or ()
        if condition["type"] == "TrafficEncrypted" and condition.get("message", "").startswith(f"{mode}: ")
    }
    if not conditions:
        raise Unclear(f"no Node uses {mode}")
    heard = {name: datetime.fromisoformat(each["lastHeartbeatTime"]) for name, each in conditions.items()}
    latest, found = max(heard.values()), []
    for name in (info["metadata"]["name"] for info in infos):
        if name not in conditions:
            found.append(f"{name}: its agent does not run, or not with {mode}")
        elif conditions[name]["status"] != "True":
            found.append(f"{name}: {conditions[name]['message'].removeprefix(f'{mode}: ')}")
        elif (behind := latest - heard[name]) > SILENT:
            found.append(f"{name}: its report is {behind} behind: its agent does not run, or a clock is off")
    if not found and len(infos) == 1:
        raise Unclear("the cluster has a single Node")
    return found
