"""Describe a Suricata that does not run, or that is outdated."""

from __future__ import annotations

from contextlib import suppress

from agent.core.suricata.process import PATCHED, Suricata, SuricataError, installed_version
from runtime.health import Finding, Severity
from runtime.version import is_older


def not_running(reason: str) -> Finding:
    return Finding(
        "suricata",
        f"Layer 7 rules let nothing through: {reason.rstrip('.')}.",
        "Read the logs of the Node's antrea-suricata Pod and agent. The agent keeps restarting Suricata.",
    )


async def check_version(suricata: Suricata) -> Finding | None:
    """Return a warning if the running Suricata is outdated. Raises SuricataError and OSError."""
    running = str(await suricata.command("version")).partition(" ")[0]
    installed, patched = "", ".".join(map(str, PATCHED))
    with suppress(SuricataError, OSError):  # the runner's Suricata works without one in the agent's image
        installed = await installed_version()
    if is_older(running, installed):
        cause = f"Suricata {running} is outdated: the agent's image has {installed}."
        remedy = "Delete the Node's antrea-suricata Pod. This resets the inspected connections."
    elif is_older(running, patched):
        cause = f"Suricata {running} is outdated: versions before {patched} lack security fixes."
        remedy = "Upgrade to an image with a later Suricata, and then delete the antrea-suricata Pods."
    else:
        return None
    return Finding("suricata", cause, remedy, Severity.WARNING)
